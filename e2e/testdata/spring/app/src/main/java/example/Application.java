package example;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;

/** Runs the beans from docs/clients/java.md, which the test adds to this package. */
@SpringBootApplication
public class Application {
    public static void main(String[] args) throws IOException {
        Payments payments = SpringApplication.run(Application.class, args).getBean(Payments.class);
        System.out.println("ready");
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(payments::handleCommand);
    }
}
