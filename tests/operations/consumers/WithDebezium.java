// Appends what Debezium's embedded engine delivers to a file, in the form of test_decoding:
// WithDebezium.java FILE PORT... When the engine stops, it is started at the next port.

import io.debezium.embedded.Connect;
import io.debezium.engine.DebeziumEngine;
import java.io.PrintStream;
import java.util.Properties;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.source.SourceRecord;

public class WithDebezium {
    public static void main(String[] arguments) throws Exception {
        var changes = new PrintStream(arguments[0]);
        var settings = new Properties();
        settings.put("name", "test");
        settings.put("topic.prefix", "test");
        settings.put("connector.class", "io.debezium.connector.postgresql.PostgresConnector");
        settings.put("plugin.name", "pgoutput");
        settings.put("database.hostname", "127.0.0.1");
        settings.put("database.user", "postgres");
        settings.put("database.password", "");
        settings.put("database.dbname", "postgres");
        settings.put("offset.storage.file.filename", arguments[0] + ".offsets");
        settings.put("offset.flush.interval.ms", "500");
        settings.put("errors.max.retries", "0");
        settings.put("slot.retry.delay.ms", "500");
        for (int attempt = 0; ; attempt++) {
            settings.put("database.port", arguments[1 + attempt % (arguments.length - 1)]);
            DebeziumEngine.create(Connect.class)
                .using(settings)
                .using((succeeded, message, error) -> System.err.println(message + ": " + error))
                .notifying(event -> print(event.value(), changes))
                .build()
                .run();
            Thread.sleep(500);
        }
    }

    static void print(SourceRecord record, PrintStream changes) {
        if (!(record.value() instanceof Struct change) || change.schema().field("op") == null) {
            return;
        }
        var table = "table public." + change.getStruct("source").getString("table");
        var after = change.getStruct("after");
        if (after == null) {
            changes.println(table + ": DELETE: " + change.getStruct("before").get("id"));
        } else if (after.schema().field("balance") != null) {
            changes.println(table + ": PUT: " + after.get("id") + " " + after.get("balance"));
        }
    }
}
