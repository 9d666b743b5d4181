package raftkeeper.compat;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import kafka.server.KafkaConfig;
import kafka.server.KafkaServer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Time;
import scala.Option;

/**
 * Runs a Kafka broker in ZooKeeper mode, and executes one command for each line of standard input.
 * Arguments: connection string, data directory. Shuts the broker down cleanly at the end of the input.
 */
public final class Commands {
    private static final Duration POLL = Duration.ofMillis(100);

    private final KafkaServer server;
    private final Map<String, Object> client;
    private final Admin admin;

    private Commands(KafkaServer server) {
        this.server = server;
        client = Map.of("bootstrap.servers", "localhost:" + server.boundPort(new ListenerName("PLAINTEXT")));
        admin = Admin.create(client);
    }

    public static void main(String[] arguments) {
        try {
            serve(arguments[0], arguments[1]);
        } catch (Throwable error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
        Runtime.getRuntime().halt(0);
    }

    private static void serve(String quorum, String directory) throws Exception {
        Properties settings = new Properties();
        settings.putAll(Map.of(
                "zookeeper.connect", quorum,
                "broker.id", "0",
                "listeners", "PLAINTEXT://localhost:0",
                "log.dirs", directory + "/log",
                "log.cleaner.enable", "false",
                "auto.create.topics.enable", "false"));
        KafkaServer server = new KafkaServer(new KafkaConfig(settings), Time.SYSTEM, Option.empty(), false);
        server.startup();
        Commands commands = new Commands(server);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            System.out.println(commands.execute(line.split(" ")));
        }
        commands.admin.close();
        server.shutdown();
    }

    private String execute(String[] words) throws Exception {
        switch (words[0]) {
            case "create" -> admin.createTopics(List.of(new NewTopic(words[1], 1, (short) 1))).all().get();
            case "delete" -> admin.deleteTopics(List.of(words[1])).all().get();
            case "partitions" ->
                admin.createPartitions(Map.of(words[1], NewPartitions.increaseTo(Integer.parseInt(words[2]))))
                        .all().get();
            case "set-retention" -> admin.incrementalAlterConfigs(Map.of(
                    new ConfigResource(ConfigResource.Type.TOPIC, words[1]),
                    List.of(new AlterConfigOp(new ConfigEntry("retention.ms", words[2]), AlterConfigOp.OpType.SET))))
                    .all().get();
            case "produce" -> produce(partition(words), Arrays.copyOfRange(words, 3, words.length));
            case "consume" -> {
                return consume(partition(words));
            }
            case "topics" -> {
                return String.join(" ", admin.listTopics().names().get().stream().sorted().toList());
            }
            case "retention" -> { // the value in use, which the broker updates on a sequential notification znode
                return Long.toString(server.logManager().getLog(partition(words), false).get().config().retentionMs);
            }
            case "epochs" -> {
                return server.kafkaController().epoch() + " " + server.kafkaController().brokerEpoch();
            }
            default -> throw new IllegalArgumentException("unknown command " + words[0]);
        }
        return "";
    }

    private static TopicPartition partition(String[] words) {
        return new TopicPartition(words[1], Integer.parseInt(words[2]));
    }

    private void produce(TopicPartition partition, String[] values) throws Exception {
        try (var producer = new KafkaProducer<>(client, new StringSerializer(), new StringSerializer())) {
            for (String value : values) {
                producer.send(new ProducerRecord<>(partition.topic(), partition.partition(), null, value)).get();
            }
        }
    }

    private String consume(TopicPartition partition) {
        StringBuilder values = new StringBuilder();
        try (var consumer = new KafkaConsumer<>(client, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            while (consumer.position(partition) < end) {
                consumer.poll(POLL).forEach(record -> values.append(record.value()).append(' '));
            }
        }
        return values.toString();
    }
}
