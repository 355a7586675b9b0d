import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.ByteBuffer;
import java.util.HexFormat;
import java.util.Map;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.DecoderFactory;
import org.springframework.cache.support.NoOpCacheManager;
import org.springframework.cloud.stream.schema.registry.avro.AvroSchemaRegistryClientMessageConverter;
import org.springframework.cloud.stream.schema.registry.avro.AvroSchemaServiceManagerImpl;
import org.springframework.cloud.stream.schema.registry.avro.DefaultSubjectNamingStrategy;
import org.springframework.cloud.stream.schema.registry.client.ConfluentSchemaRegistryClient;
import org.springframework.messaging.Message;
import org.springframework.messaging.MessageHeaders;
import org.springframework.messaging.support.MessageBuilder;

/**
 * Spring Cloud Stream's Avro serializer. It names the schema in a content type and knows no references, so those
 * are followed here and given to Apache Avro's parser.
 *
 * <p>Usage: URL encode HEX reads a record with a schema id and prints it as Spring writes it; URL decode TYPE HEX
 * prints that as JSON.
 */
public class AvroSerializer {
    static Schema parse(String url, String path, Schema.Parser parser) throws Exception {
        HttpRequest request = HttpRequest.newBuilder(URI.create(url + path)).build();
        JsonNode found = new ObjectMapper().readTree(
            HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.ofString()).body());
        for (JsonNode one : found.path("references")) {
            parse(url, "/subjects/" + one.get("subject").asText() + "/versions/" + one.get("version"), parser);
        }
        return parser.parse(found.get("schema").asText());
    }

    public static void main(String[] arguments) throws Exception {
        var client = new ConfluentSchemaRegistryClient();
        client.setEndpoint(arguments[0]);
        var converter = new AvroSchemaRegistryClientMessageConverter(
            client, new NoOpCacheManager(), new AvroSchemaServiceManagerImpl());
        converter.setSubjectNamingStrategy(new DefaultSubjectNamingStrategy());
        converter.afterPropertiesSet();
        byte[] data = HexFormat.of().parseHex(arguments[arguments.length - 1]);
        if (arguments[1].equals("encode")) {
            Schema schema = parse(arguments[0], "/schemas/ids/" + ByteBuffer.wrap(data).getInt(1), new Schema.Parser());
            GenericRecord value = new GenericDatumReader<GenericRecord>(schema)
                .read(null, DecoderFactory.get().binaryDecoder(data, 5, data.length - 5, null));
            Message<?> message = converter.toMessage(value, new MessageHeaders(Map.of("contentType", "application/*+avro")));
            System.out.println(
                message.getHeaders().get("contentType") + " " + HexFormat.of().formatHex((byte[]) message.getPayload()));
        } else {
            Message<?> message = MessageBuilder.withPayload(data).setHeader("contentType", arguments[2]).build();
            System.out.println(converter.fromMessage(message, GenericRecord.class));
        }
    }
}
