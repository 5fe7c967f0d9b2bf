// Produces at a fixed rate with franz-go until it is ended, for scripts/bench_clients.py.
package main

import (
	"context"
	"flag"
	"log"
	"math/bits"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// So many records can be in flight. They are reused, so that garbage collection is not measured.
const recordsMax = 1 << 16

func main() {
	bootstrap := flag.String("bootstrap", "", "a broker's address")
	topic := flag.String("topic", "", "an existing topic")
	size := flag.Int("size", 100, "bytes of a record")
	rate := flag.Float64("rate", 1000, "records per second")
	flag.Parse()
	client, err := kgo.NewClient(
		kgo.SeedBrokers(*bootstrap),
		kgo.DefaultProduceTopic(*topic),
		kgo.ProducerBatchMaxBytes(16<<10),
		kgo.ProducerLinger(5*time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(recordsMax),
	)
	if err != nil {
		log.Fatal(err)
	}
	spare := make(chan *kgo.Record, recordsMax)
	// Like the driver, it times every record.
	var byOctave [65]uint64
	acknowledged := func(record *kgo.Record, err error) {
		if err != nil {
			log.Fatal(err)
		}
		byOctave[bits.Len64(uint64(time.Since(record.Timestamp)))]++
		select {
		case spare <- record:
		default:
		}
	}
	value, began, sent := make([]byte, *size), time.Now(), 0.0
	for tick := range time.Tick(time.Millisecond) {
		for due := *rate * tick.Sub(began).Seconds(); sent < due; sent++ {
			var record *kgo.Record
			select {
			case record = <-spare:
			default:
				record = new(kgo.Record)
			}
			*record = kgo.Record{Value: value, Timestamp: tick}
			client.Produce(context.Background(), record, acknowledged)
		}
	}
}
