// usage: Logins COUNT FILE...
// For each file of a client's settings, logs in COUNT times with Kafka's Java client, and prints the cluster's topics.
import java.io.FileReader;
import java.util.Properties;
import java.util.TreeSet;
import org.apache.kafka.clients.admin.Admin;

public class Logins {
    public static void main(String[] arguments) throws Exception {
        for (int index = 1; index < arguments.length; index++) {
            Properties settings = new Properties();
            settings.load(new FileReader(arguments[index]));
            // While this client is open, the others share its tickets.
            try (Admin first = Admin.create(settings)) {
                System.out.println(String.join(",", new TreeSet<>(first.listTopics().names().get())));
                for (int count = 1; count < Integer.parseInt(arguments[0]); count++) {
                    try (Admin next = Admin.create(settings)) {
                        next.listTopics().names().get();
                    }
                }
            }
        }
    }
}
