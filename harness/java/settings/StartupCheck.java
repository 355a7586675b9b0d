import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.Reader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import kafka.server.KafkaConfig;
import org.apache.kafka.storage.internals.log.LogConfig;

/**
 * Validates settings as Apache Kafka does at startup, without starting a broker for each.
 *
 * <p>Each input line is NAME=VALUE, which is added to the properties file of the first argument. Each output
 * line is the reason for the refusal, or empty.
 */
public final class StartupCheck {
    private StartupCheck() {}

    public static void main(String[] arguments) throws Exception {
        Properties file = new Properties();
        try (Reader reader = Files.newBufferedReader(Path.of(arguments[0]))) {
            file.load(reader);
        }
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] setting = line.split("=", 2);
            Properties properties = new Properties();
            properties.putAll(file);
            properties.put(setting[0], setting[1]);
            System.out.println(refusal(properties));
        }
    }

    private static String refusal(Properties properties) {
        try {
            KafkaConfig config = KafkaConfig.fromProps(properties, false);
            boolean isTiered = config.remoteLogManagerConfig().isRemoteStorageSystemEnabled();
            LogConfig.validateBrokerLogConfigValues(config.extractLogConfigMap(), isTiered);
            new LogConfig(config.extractLogConfigMap());
            return "";
        } catch (Exception error) {
            return error.toString().replace('\n', ' ');
        }
    }
}
