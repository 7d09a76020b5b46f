import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.Base64;

/** Reads /app/java from each endpoint in turn, with the JVM's default TLS settings, and prints the responses. */
public class Client {
    public static void main(String[] endpoints) throws InterruptedException {
        var client = HttpClient.newHttpClient();
        var key = Base64.getEncoder().encodeToString("/app/java".getBytes());

        for (int i = 0; ; i++) {
            var request = HttpRequest.newBuilder(URI.create(endpoints[i % endpoints.length] + "/v3/kv/range"))
                    .timeout(Duration.ofSeconds(3))
                    .POST(HttpRequest.BodyPublishers.ofString("{\"key\": \"" + key + "\"}"))
                    .build();
            try {
                System.out.println(client.send(request, HttpResponse.BodyHandlers.ofString()).body());
            } catch (java.io.IOException e) {
                System.out.println(e);
            }
            Thread.sleep(500);
        }
    }
}
