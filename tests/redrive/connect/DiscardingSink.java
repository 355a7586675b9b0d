import java.util.Collection;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;

/** A sink that does nothing, so that a worker's converter has records to fail on. */
public class DiscardingSink extends SinkConnector {
  public static class Discard extends SinkTask {
    public String version() { return "1"; }
    public void start(Map<String, String> config) {}
    public void put(Collection<SinkRecord> records) {}
    public void stop() {}
  }

  public String version() { return "1"; }
  public void start(Map<String, String> config) {}
  public Class<? extends Task> taskClass() { return Discard.class; }
  public List<Map<String, String>> taskConfigs(int count) { return List.of(Map.of()); }
  public void stop() {}
  public ConfigDef config() { return new ConfigDef(); }
}
