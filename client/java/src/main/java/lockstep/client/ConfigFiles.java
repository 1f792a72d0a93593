package lockstep.client;

import java.io.StringReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.yaml.snakeyaml.DumperOptions.ScalarStyle;
import org.yaml.snakeyaml.Yaml;
import org.yaml.snakeyaml.error.MarkedYAMLException;
import org.yaml.snakeyaml.error.YAMLException;
import org.yaml.snakeyaml.events.CollectionStartEvent;
import org.yaml.snakeyaml.events.Event;
import org.yaml.snakeyaml.events.NodeEvent;
import org.yaml.snakeyaml.events.ScalarEvent;
import org.yaml.snakeyaml.nodes.MappingNode;
import org.yaml.snakeyaml.nodes.Node;
import org.yaml.snakeyaml.nodes.NodeTuple;
import org.yaml.snakeyaml.nodes.ScalarNode;
import org.yaml.snakeyaml.nodes.SequenceNode;
import org.yaml.snakeyaml.nodes.Tag;

/** The clusters in the client configuration files. Errors start with the file and line. */
final class ConfigFiles {
    /** {@code certificates} has the paths of the CA, the certificate and the key. */
    record Cluster(String name, List<String> endpoints, List<String> certificates, String serverName, String onlyEndpoints) {}

    /** A YAML value, and the line of its key. */
    private record Entry(Path file, int line, Node node) {
        ConfigException newError(String detail) {
            return new ConfigException(file + ":" + line + ": " + detail);
        }

        Entry newChild(Node position, Node value) {
            return new Entry(file, position.getStartMark().getLine() + 1, value);
        }

        String scalar() {
            if (!(node instanceof ScalarNode scalar) || scalar.getValue().isEmpty() || node.getTag().equals(Tag.NULL)) {
                throw newError("expected a single value");
            }
            return scalar.getValue();
        }

        /** If any names are given, other keys are errors. */
        Map<String, Entry> mapping(String... knownNames) {
            if (!(node instanceof MappingNode mapping)) {
                throw newError("expected a mapping with one `name: value` per line");
            }
            var entries = new LinkedHashMap<String, Entry>();
            for (NodeTuple pair : mapping.getValue()) {
                String name = newChild(pair.getKeyNode(), pair.getKeyNode()).scalar();
                Entry entry = newChild(pair.getKeyNode(), pair.getValueNode());
                if (knownNames.length > 0 && !List.of(knownNames).contains(name)) {
                    throw entry.newError(name + ": unknown option; valid options: " + String.join(", ", knownNames));
                }
                if (entries.put(name, entry) != null) {
                    throw entry.newError(name + " appears twice");
                }
            }
            return entries;
        }
    }

    private static final Path SYSTEM_FILE = Path.of("/etc/lockstep/client.yaml");
    private static final List<ScalarStyle> BLOCK_STYLES = List.of(ScalarStyle.LITERAL, ScalarStyle.FOLDED);

    private final List<String> loadedFiles = new ArrayList<>();
    private final Map<String, Cluster> clusters = new TreeMap<>();
    private Entry defaultCluster;

    static ConfigFiles read(Path file) {
        var files = new ConfigFiles();
        if (!file.equals(Path.of("/dev/null"))) {
            files.loadFile(file);
        }
        return files;
    }

    /** Reads the system file and then the user's, whose clusters take precedence. */
    static ConfigFiles readDefaults(Map<String, String> environment) {
        Path directory = Path.of(environment.getOrDefault("XDG_CONFIG_HOME", ""));
        String home = environment.getOrDefault(System.getProperty("os.name").startsWith("Windows") ? "USERPROFILE" : "HOME", "");
        Path userFile = (directory.isAbsolute() ? directory : Path.of(home, ".config")).resolve("lockstep/client.yaml");
        boolean hasUserFile = (directory.isAbsolute() || !home.isEmpty()) && Files.exists(userFile);
        var files = new ConfigFiles();
        if (hasUserFile ? Files.isReadable(SYSTEM_FILE) : !Files.notExists(SYSTEM_FILE)) {
            files.loadFile(SYSTEM_FILE);
        }
        if (hasUserFile) {
            files.loadFile(userFile);
        }
        return files;
    }

    Collection<Cluster> clusters() {
        return clusters.values();
    }

    Optional<Cluster> findCluster(String name) {
        return Optional.ofNullable(clusters.get(name));
    }

    /** Returns the named cluster, or else the default or only one. It is empty if there are no files. */
    Optional<Cluster> selectCluster(String name) {
        if (loadedFiles.isEmpty()) {
            return Optional.empty();
        }
        String problem = "unknown cluster \"%s\"; configured clusters: " + clusters.keySet().toString().replace("%", "%%");
        if (name.isEmpty() && defaultCluster != null) {
            String selected = defaultCluster.scalar();
            return Optional.of(findCluster(selected).orElseThrow(() -> defaultCluster.newError(problem.formatted(selected))));
        }
        String source = String.join(" and ", loadedFiles) + ": ";
        if (name.isEmpty() && clusters.size() != 1) {
            throw new ConfigException(source + "choose one of " + clusters.keySet() + " with LOCKSTEP_CLUSTER or `lockstep config use`");
        }
        String selected = name.isEmpty() ? clusters.keySet().iterator().next() : name;
        return Optional.of(findCluster(selected).orElseThrow(() -> new ConfigException(source + problem.formatted(selected))));
    }

    private void loadFile(Path file) {
        Node root;
        try {
            String text = ClientConfig.readFile(file);
            new Yaml().parse(new StringReader(text)).forEach(event -> checkSyntax(file, event));
            root = new Yaml().compose(new StringReader(text));
        } catch (MarkedYAMLException invalid) {
            throw new Entry(file, invalid.getProblemMark().getLine() + 1, null).newError("invalid YAML: " + invalid.getProblem());
        } catch (YAMLException invalid) {
            throw new ConfigException(file + ": invalid YAML: " + invalid.getMessage());
        }
        if (root == null) {
            throw new ConfigException(file + ": the file defines no clusters: add one with `lockstep config add`, or remove the file");
        }
        Map<String, Entry> options = new Entry(file, root.getStartMark().getLine() + 1, root).mapping("default", "clusters");
        loadedFiles.add(file.toString());
        defaultCluster = options.getOrDefault("default", defaultCluster);
        if (options.containsKey("clusters")) {
            options.get("clusters").mapping().forEach((name, entry) -> clusters.put(name, parseCluster(name, entry)));
        }
    }

    /** Checks an event, because a node does not show whether its tag is explicit. */
    private static void checkSyntax(Path file, Event event) {
        boolean isUnsupported = switch (event) {
            case NodeEvent node when node.getAnchor() != null -> true;
            case ScalarEvent scalar -> scalar.getTag() != null || BLOCK_STYLES.contains(scalar.getScalarStyle());
            case CollectionStartEvent collection -> collection.getTag() != null;
            default -> false;
        };
        if (isUnsupported) {
            throw new Entry(file, event.getStartMark().getLine() + 1, null)
                    .newError("YAML anchors, tags and block scalars are not supported: write a plain or quoted value");
        }
    }

    private static String parsePath(Entry option) {
        String path = parseOption(option, value -> !ClientConfig.isPem(value) && !value.contains("\0"), "a file path");
        if (path.startsWith("~")) {
            throw option.newError("~ is not expanded: use an absolute path, or one relative to this file");
        }
        return option.file().resolveSibling(path).toString();
    }

    private static Cluster parseCluster(String name, Entry entry) {
        Map<String, Entry> options = entry.mapping("endpoints", "ca", "cert", "key", "transport", "server-name", "only-endpoints");
        for (String required : List.of("endpoints", "ca", "cert", "key")) {
            if (!options.containsKey(required)) {
                throw entry.newError(required + " is missing");
            }
        }
        if (!(options.get("endpoints").node() instanceof SequenceNode list) || list.getValue().isEmpty()) {
            throw options.get("endpoints").newError("expected a list of addresses, such as [10.0.0.1:7411, 10.0.0.2:7411]");
        }
        List<String> endpoints = list.getValue().stream().map(node -> entry.newChild(node, node))
                .map(item -> ClientConfig.parseAddress(item.scalar(), item.file() + ":" + item.line())).toList();
        List<String> certificates = Stream.of("ca", "cert", "key").map(options::get).map(ConfigFiles::parsePath).toList();
        parseOption(options.get("transport"), List.of("auto", "quic", "tcp")::contains, "auto, quic or tcp");
        return new Cluster(name, endpoints, certificates,
                parseOption(options.get("server-name"), ClientConfig::isServerName, "a DNS name, such as locks.example.com"),
                parseOption(options.get("only-endpoints"), value -> value.matches("(?i)true|false"), "true or false")
                        .toLowerCase(Locale.ROOT));
    }

    /** Returns an empty string if the option is missing. */
    private static String parseOption(Entry option, Predicate<String> isValid, String expected) {
        if (option != null && !isValid.test(option.scalar())) {
            throw option.newError("expected " + expected);
        }
        return option == null ? "" : option.scalar();
    }
}
