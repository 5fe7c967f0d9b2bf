import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashSet;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.utils.Utils;

/**
 * Reads a whole topic. It prints the sum of the end offsets, and the number of records that hold a
 * sample and are in their key's partition. Arguments: BOOTSTRAP TOPIC SAMPLES.
 */
public class ReadBack {
    /** The mark replaces the first bytes of some values. */
    static final int MARK_BYTES = 32;
    /** Before its load, a verdict writes so many generated records to each partition. */
    static final int PRIMING_RECORDS = 2;

    static ByteBuffer behindMark(byte[] value) {
        return ByteBuffer.wrap(value).position(MARK_BYTES);
    }

    public static void main(String[] arguments) throws Exception {
        var samples = new HashSet<ByteBuffer>();
        Files.readAllLines(Path.of(arguments[2])).forEach(line -> samples.add(behindMark(line.getBytes())));
        var bytes = new ByteArrayDeserializer();
        try (var consumer = new KafkaConsumer<>(Map.<String, Object>of("bootstrap.servers", arguments[0]), bytes, bytes)) {
            var partitions = consumer.partitionsFor(arguments[1]).stream()
                    .map(it -> new TopicPartition(it.topic(), it.partition()))
                    .toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            var ends = consumer.endOffsets(partitions);
            long sound = 0;
            while (partitions.stream().anyMatch(it -> consumer.position(it) < ends.get(it))) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    boolean isPlaced = record.key() == null
                            || Utils.toPositive(Utils.murmur2(record.key())) % partitions.size() == record.partition();
                    if (record.offset() < PRIMING_RECORDS || isPlaced && samples.contains(behindMark(record.value()))) {
                        sound++;
                    }
                }
            }
            System.out.println(ends.values().stream().mapToLong(end -> end).sum() + " " + sound);
        }
    }
}
