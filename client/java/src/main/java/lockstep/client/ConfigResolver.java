package lockstep.client;

import java.nio.file.Files;
import java.nio.file.Path;
import java.security.cert.CertificateException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Fills in each setting from the first source that has it. Mirrors the Go package internal/clientconfig. */
final class ConfigResolver {
    /** A builder option. Its environment variable is the name with the prefix LOCKSTEP_. */
    enum Option { ENDPOINTS, CLUSTER, CA, CERT, KEY, PASSWORD, SERVER_NAME, ONLY_ENDPOINTS, DATA, CONFIG }

    private final Map<Option, String> options;
    private final Map<String, String> environment;
    private final Path workDir;
    private final String password;
    private String cluster;
    private String serverName;
    private String onlyEndpoints;
    private List<String> endpoints = List.of();
    /** The CA, certificate and key, which always come from one source. */
    private List<String> certificates = List.of();

    ConfigResolver(Map<Option, String> options, Map<String, String> environment, Path workDir) {
        this.options = options;
        this.environment = environment;
        this.workDir = workDir;
        password = (option(Option.CERT).isEmpty() ? optionOrVariable(Option.PASSWORD) : option(Option.PASSWORD)).strip();
        cluster = option(Option.CLUSTER);
        serverName = optionOrVariable(Option.SERVER_NAME);
        onlyEndpoints = optionOrVariable(Option.ONLY_ENDPOINTS);
    }

    ClientConfig resolve() {
        var sources = new ArrayList<Runnable>(
                List.of(() -> loadSettings(this::option, "endpoints"), this::loadNamedCluster, this::loadEnvironment, this::loadFiles,
                        this::loadDevCluster));
        if (!option(Option.CONFIG).isEmpty()) {
            sources.add(2, this::loadFiles);
        }
        for (Runnable source : sources) {
            if (endpoints.isEmpty() || certificates.isEmpty()) {
                source.run();
            }
        }
        if (!password.matches("[!-~]*")) {
            throw new ConfigException("the password contains invalid characters: use it exactly as `lockstep passwords` printed it");
        }
        if (!ClientConfig.isServerName(serverName)) {
            throw new ConfigException("invalid server name: expected a DNS name, such as locks.example.com");
        }
        if (!List.of("", "true", "false").contains(onlyEndpoints)) {
            throw new ConfigException("LOCKSTEP_ONLY_ENDPOINTS must be true or false");
        }
        List<String> files = certificates.stream().map(this::normalizePemOrPath).toList();
        String cert = password.isEmpty() ? files.get(1) : "";
        String key = password.isEmpty() ? files.get(2) : "";
        return new ClientConfig(endpoints, cluster, files.get(0), cert, key, password, serverName, onlyEndpoints.equals("true"),
                findClustersSharingCa(files.get(0)));
    }

    /** These are only hints, so a file that cannot be read is not an error. */
    private List<ConfigFiles.Cluster> findClustersSharingCa(String ca) {
        var found = new ArrayList<ConfigFiles.Cluster>();
        try {
            for (ConfigFiles.Cluster other : readConfigFiles().clusters()) {
                if (!other.name().equals(cluster) && !Collections.disjoint(readCas(ca), readCas(other.certificates().getFirst()))) {
                    found.add(other);
                }
            }
        } catch (ConfigException unreadable) {
            return found;
        }
        return found;
    }

    private static List<String> readCas(String pathOrPem) {
        try {
            return Certificates.findCertificateBlocks(ClientConfig.readPem(pathOrPem));
        } catch (ConfigException | CertificateException unreadable) {
            return List.of();
        }
    }

    private void loadNamedCluster() {
        if (!cluster.isEmpty()) {
            readConfigFiles().findCluster(cluster).ifPresent(this::applyCluster);
        }
    }

    private void loadEnvironment() {
        cluster = firstNonEmpty(cluster, variable(Option.CLUSTER));
        loadSettings(this::variable, "LOCKSTEP_ENDPOINTS");
    }

    private void loadFiles() {
        cluster = firstNonEmpty(cluster, variable(Option.CLUSTER));
        readConfigFiles().selectCluster(cluster).ifPresent(this::applyCluster);
    }

    private void loadDevCluster() {
        if (!endpoints.isEmpty() && !Files.exists(workDir.resolve("data/client/ca.pem"))) {
            throw new ConfigException("no CA certificate: call ca() or set LOCKSTEP_CA, along with a client certificate or a password");
        }
        applyDataDir("data");
    }

    private void loadSettings(Function<Option, String> source, String endpointsSource) {
        applyEndpoints(source.apply(Option.ENDPOINTS), endpointsSource);
        List<Option> fileOptions = List.of(Option.CA, Option.CERT, Option.KEY);
        if (certificates.isEmpty() && fileOptions.stream().anyMatch(file -> !source.apply(file).isEmpty())) {
            certificates = fileOptions.stream().map(file -> firstNonEmpty(source.apply(file), variable(file))).toList();
            int missing = certificates.indexOf("");
            if (missing == 0 || missing > 0 && password.isEmpty()) {
                throw new ConfigException("specify all three files (ca, cert, key), or ca and a password: LOCKSTEP_"
                        + fileOptions.get(missing) + " is not set");
            }
        }
        if (!source.apply(Option.DATA).isEmpty()) {
            applyDataDir(source.apply(Option.DATA));
        }
    }

    private void applyCluster(ConfigFiles.Cluster entry) {
        cluster = firstNonEmpty(cluster, entry.name());
        serverName = firstNonEmpty(serverName, entry.serverName());
        onlyEndpoints = firstNonEmpty(onlyEndpoints, entry.onlyEndpoints());
        endpoints = endpoints.isEmpty() ? entry.endpoints() : endpoints;
        certificates = certificates.isEmpty() ? entry.certificates() : certificates;
    }

    private void applyEndpoints(String list, String source) {
        if (endpoints.isEmpty()) {
            endpoints = Stream.of(list.split("[,\n]")).map(String::strip).filter(address -> !address.isEmpty())
                    .map(address -> ClientConfig.parseAddress(address, source)).toList();
        }
    }

    private void applyDataDir(String dataDir) {
        Path directory = workDir.resolve(dataDir).resolve("client");
        if (certificates.isEmpty()) {
            certificates = Stream.of("ca.pem", "client.pem", "client-key.pem").map(name -> directory.resolve(name).toString()).toList();
        }
        Path file = directory.resolve("endpoints");
        if (endpoints.isEmpty() && Files.exists(file)) {
            applyEndpoints(ClientConfig.readFile(file), file.toString());
        }
        if (endpoints.isEmpty()) {
            throw new ConfigException("no cluster configured (no endpoints in " + file.toAbsolutePath() + "): add one with "
                    + "`lockstep config add`, or start one with `lockstepd dev` and pass its data directory (LOCKSTEP_DATA)");
        }
    }

    private ConfigFiles readConfigFiles() {
        String file = optionOrVariable(Option.CONFIG);
        return file.isEmpty() ? ConfigFiles.readDefaults(environment) : ConfigFiles.read(workDir.resolve(file));
    }

    private String normalizePemOrPath(String value) {
        if (ClientConfig.isPem(value)) {
            return value.replace("\\n", "\n"); // many platforms escape newlines in environment variables
        }
        // A key in base64 must not end up in an error message as a file name.
        if (Pattern.compile("[A-Za-z0-9+/]{64}").matcher(value).find() && !value.contains(".") && !Files.exists(workDir.resolve(value))) {
            throw new ConfigException("invalid certificate or key: expected a path or PEM text starting with -----BEGIN");
        }
        return workDir.resolve(value).toAbsolutePath().normalize().toString();
    }

    private String option(Option option) {
        return options.getOrDefault(option, "");
    }

    private String variable(Option option) {
        return environment.getOrDefault("LOCKSTEP_" + option, "");
    }

    private String optionOrVariable(Option option) {
        return firstNonEmpty(option(option), variable(option));
    }

    private static String firstNonEmpty(String preferred, String fallback) {
        return preferred.isEmpty() ? fallback : preferred;
    }
}
