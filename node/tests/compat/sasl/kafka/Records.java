package raftkeeper.compat;

import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import kafka.server.KafkaConfig;
import kafka.server.KafkaServer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;
import org.apache.kafka.common.utils.Time;
import scala.Option;

/**
 * Runs a Kafka broker in ZooKeeper mode, authenticated by its JAAS file, and a client. Arguments: quorum, directory.
 * It writes records until it reads a line of input, then also writes to a second topic, and verifies all records.
 */
public final class Records {
    private static final int MORE = 100;
    private static final Duration PATIENCE = Duration.ofSeconds(60);

    private Records() {}

    public static void main(String[] arguments) {
        try {
            work(arguments);
        } catch (Exception error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(0);
    }

    private static void work(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.putAll(Map.of(
                "zookeeper.connect", arguments[0],
                "zookeeper.set.acl", "true",
                "broker.id", "0",
                "listeners", "PLAINTEXT://localhost:0",
                "log.dirs", arguments[1] + "/log",
                "offsets.topic.replication.factor", "1",
                "offsets.topic.num.partitions", "1"));
        KafkaServer server = new KafkaServer(new KafkaConfig(settings), Time.SYSTEM, Option.empty(), false);
        server.startup();
        String broker = "localhost:" + server.boundPort(new ListenerName("PLAINTEXT"));
        Map<String, Object> client = Map.of(
                "bootstrap.servers", broker, "acks", "all", "group.id", "readers", "auto.offset.reset", "earliest");
        int first = 0;
        try (Admin admin = Admin.create(client);
                var producer = new KafkaProducer<>(client, new IntegerSerializer(), new IntegerSerializer())) {
            admin.createTopics(List.of(new NewTopic("first", 1, (short) 1))).all().get();
            System.out.println("writes");
            while (System.in.available() == 0) {
                producer.send(new ProducerRecord<>("first", first++)).get();
            }
            admin.createTopics(List.of(new NewTopic("second", 1, (short) 1))).all().get();
            for (int record = 0; record < MORE; record++) {
                producer.send(new ProducerRecord<>("second", record)).get();
                producer.send(new ProducerRecord<>("first", first++)).get();
            }
        }
        System.out.println("lost: " + lost(client, "first", first) + " and " + lost(client, "second", MORE));
        for (String znode : List.of("/brokers/ids/0", "/brokers/topics/second")) {
            System.out.println(znode + " " + server.zkClient().getAcl(znode).mkString(", ").replace("\n", ""));
        }
    }

    private static int lost(Map<String, Object> client, String topic, int written) {
        Set<Integer> found = new HashSet<>();
        long end = System.nanoTime() + PATIENCE.toNanos();
        try (var consumer = new KafkaConsumer<>(client, new IntegerDeserializer(), new IntegerDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (found.size() < written && System.nanoTime() < end) {
                consumer.poll(PATIENCE).forEach(record -> found.add(record.value()));
            }
        }
        return written - found.size();
    }
}
