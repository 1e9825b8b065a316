import com.fasterxml.jackson.databind.ObjectMapper;
import io.apicurio.registry.utils.converter.avro.AvroData;
import java.io.ByteArrayOutputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.EncoderFactory;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.storage.Converter;

/** Writes the structs of Kafka Connect as Avro, behind the id that a schema registry gives their schema. */
public class RegistryAvroConverter implements Converter {
    private static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    private final AvroData avro = new AvroData(100);
    private final Map<String, Integer> ids = new HashMap<>();
    private String registry;
    private String side;

    @Override
    public void configure(Map<String, ?> settings, boolean isKey) {
        registry = (String) settings.get("registry");
        side = isKey ? "key" : "value";
    }

    @Override
    public byte[] fromConnectData(String topic, Schema schema, Object value) {
        if (value == null) {
            return null;
        }
        GenericRecord record = (GenericRecord) avro.fromConnectData(schema, value);
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        try {
            out.write(0);
            new DataOutputStream(out).writeInt(register(topic + "-" + side, record.getSchema().toString()));
            new GenericDatumWriter<>(record.getSchema()).write(record, EncoderFactory.get().directBinaryEncoder(out, null));
        } catch (IOException | InterruptedException e) {
            throw new DataException(e);
        }
        return out.toByteArray();
    }

    private int register(String subject, String schema) throws IOException, InterruptedException {
        if (!ids.containsKey(schema)) {
            ObjectMapper json = new ObjectMapper();
            HttpRequest request = HttpRequest.newBuilder(URI.create(registry + "/subjects/" + subject + "/versions"))
                    .header("Content-Type", "application/vnd.schemaregistry.v1+json")
                    .timeout(Duration.ofMinutes(2))
                    .POST(HttpRequest.BodyPublishers.ofString(json.writeValueAsString(Map.of("schema", schema))))
                    .build();
            HttpResponse<String> response = HTTP.send(request, HttpResponse.BodyHandlers.ofString());
            if (response.statusCode() != 200) {
                throw new IOException(response.body());
            }
            ids.put(schema, json.readTree(response.body()).get("id").asInt());
        }
        return ids.get(schema);
    }

    @Override
    public SchemaAndValue toConnectData(String topic, byte[] value) {
        throw new UnsupportedOperationException("this converter only writes");
    }
}
