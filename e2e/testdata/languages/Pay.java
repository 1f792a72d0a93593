import com.google.gson.Gson;
import java.net.URI;
import java.net.http.*;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.sql.DriverManager;
import java.time.Duration;
import java.util.Map;
import java.util.function.BiFunction;

public class Pay {
  public static void main(String[] args) throws Exception {
    // The example goes here.
  }
}
