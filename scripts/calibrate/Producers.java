import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Properties;
import java.util.Random;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.record.internal.CompressionRatioEstimator;
import org.apache.kafka.common.record.internal.CompressionType;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Runs Kafka's own producers on a schedule, and times each record from when it was due.
 *
 * <p>The arguments are a topic, a payload file and a properties file. Each line of input, "PRODUCERS
 * RATE SECONDS HAS_KEYS", reads the properties again and is answered with records a second, records a
 * batch, and the p50 and p99 in ms.
 */
public class Producers {
    private static final long SECOND_NS = 1_000_000_000L;
    private static final Random RANDOM = new Random(1);

    private final String topic;
    private final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();

    public static void main(String[] arguments) throws Exception {
        var values = Files.readAllLines(Path.of(arguments[1])).stream().map(String::getBytes).toList();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            int[] order = Arrays.stream(line.split(" ")).mapToInt(Integer::parseInt).toArray();
            var properties = new Properties();
            try (var file = Files.newBufferedReader(Path.of(arguments[2]))) {
                properties.load(file);
            }
            new Producers(arguments[0], properties, order[0]).run(values, order[1], order[2], order[3] == 1);
        }
    }

    /** Connects every producer to every leader. */
    private Producers(String topic, Properties properties, int count) throws InterruptedException {
        this.topic = topic;
        var connecting = new ArrayList<Thread>();
        for (int index = 0; index < count; index++) {
            var producer = new KafkaProducer<>(properties, new ByteArraySerializer(), new ByteArraySerializer());
            producers.add(producer);
            connecting.add(new Thread(() -> {
                for (var partition : producer.partitionsFor(topic)) {
                    producer.send(new ProducerRecord<>(topic, partition.partition(), null, new byte[1]));
                }
                producer.flush();
            }));
            connecting.get(index).start();
        }
        for (var thread : connecting) {
            thread.join();
        }
        // The estimate rises at once but falls over hundreds of batches, so it begins below the truth.
        var codec = CompressionType.forName(properties.getProperty("compression.type"));
        CompressionRatioEstimator.setEstimation(topic, codec, 0.2f);
    }

    /** Measures for so many seconds, after one of warm-up in which the producers begin at random. */
    private void run(List<byte[]> values, int rate, int seconds, boolean hasKeys) {
        int[] firsts = RANDOM.ints(producers.size(), 0, rate / 2).toArray();
        long[] latencies = new long[rate * seconds];
        var carried = new AtomicInteger();
        double[] before = new double[2];
        var reading = new Thread(() -> System.arraycopy(sent(), 0, before, 0, 2));
        System.gc();
        long from = System.nanoTime() + SECOND_NS;
        for (int number = -rate; number < latencies.length; number++) {
            int place = number, owner = Math.floorMod(number, producers.size());
            long due = from + number * SECOND_NS / rate;
            while (System.nanoTime() < due) {
                LockSupport.parkNanos(due - System.nanoTime());
            }
            if (number == -rate / 10) {
                reading.start();
            }
            if (number + rate < firsts[owner]) {
                continue;
            }
            byte[] key = hasKeys ? Integer.toString(1_000_000_000 + RANDOM.nextInt(10_000) * 99_991).getBytes() : null;
            var record = new ProducerRecord<>(topic, key, values.get(RANDOM.nextInt(values.size())));
            producers.get(owner).send(record, (metadata, error) -> {
                long now = System.nanoTime();
                if (place >= 0) {
                    latencies[place] = error == null ? now - due : Long.MAX_VALUE;
                }
                if (error == null && now >= from && now < from + seconds * SECOND_NS) {
                    carried.incrementAndGet();
                }
            });
        }
        // Reading the metrics would delay the last records.
        LockSupport.parkNanos(SECOND_NS / 50);
        double[] after = sent();
        producers.forEach(KafkaProducer::flush);
        producers.forEach(KafkaProducer::close);
        Arrays.sort(latencies);
        System.out.printf(Locale.ROOT, "%f %f %f %f%n", (double) carried.get() / seconds,
            (after[0] - before[0]) / (after[1] - before[1]),
            latencies[latencies.length / 2] / 1e6, latencies[latencies.length * 99 / 100] / 1e6);
    }

    /** The records and the batches that all producers have sent. */
    private double[] sent() {
        double[] sums = new double[2];
        for (var producer : producers) {
            sums[0] += metric(producer, "record-send-total");
            sums[1] += metric(producer, "byte-total") / metric(producer, "batch-size-avg");
        }
        return sums;
    }

    private static double metric(KafkaProducer<?, ?> producer, String name) {
        var named = producer.metrics().values().stream().filter(it -> it.metricName().name().equals(name));
        return (double) named.findFirst().orElseThrow().metricValue();
    }
}
