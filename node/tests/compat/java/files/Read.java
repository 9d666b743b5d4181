import java.io.FileInputStream;
import java.io.File;
import java.nio.charset.StandardCharsets;
import java.security.URIParameter;
import java.util.Base64;
import java.util.Map;
import java.util.Properties;
import javax.security.auth.login.Configuration;

/** Prints one line for each file: its properties or the options of its Server section in Base64, or `!`. */
public class Read {
    public static void main(String[] files) {
        for (String file : files) {
            StringBuilder line = new StringBuilder();
            try {
                if (file.endsWith(".cfg")) {
                    Properties properties = new Properties();
                    properties.load(new FileInputStream(file));
                    // QuorumPeerConfig trims both.
                    properties.forEach((key, value) -> append(line, key.toString().trim(), value.toString().trim()));
                } else {
                    var location = new URIParameter(new File(file).toURI());
                    var jaas = Configuration.getInstance("JavaLoginConfig", location);
                    for (var module : jaas.getAppConfigurationEntry("Server")) {
                        for (Map.Entry<String, ?> option : module.getOptions().entrySet()) {
                            append(line, option.getKey(), option.getValue().toString());
                        }
                    }
                }
                System.out.println(line);
            } catch (Exception error) {
                System.out.println("!");
            }
        }
    }

    private static void append(StringBuilder line, String key, String value) {
        line.append(encode(key)).append(':').append(encode(value)).append(' ');
    }

    private static String encode(String text) {
        return Base64.getEncoder().encodeToString(text.getBytes(StandardCharsets.UTF_8));
    }
}
