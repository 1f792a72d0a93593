package lockstep.client;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.net.spi.InetAddressResolver;
import java.net.spi.InetAddressResolverProvider;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** Resolves the names that tests register, and leaves all others to the JDK. META-INF/services installs it. */
public final class FakeDns extends InetAddressResolverProvider {
    static final Map<String, Supplier<List<String>>> ADDRESSES_BY_NAME = new ConcurrentHashMap<>();

    public FakeDns() {}

    @Override
    public InetAddressResolver get(Configuration configuration) {
        InetAddressResolver builtin = configuration.builtinResolver();
        return new InetAddressResolver() {
            @Override
            public Stream<InetAddress> lookupByName(String host, LookupPolicy policy) throws UnknownHostException {
                Supplier<List<String>> answer = ADDRESSES_BY_NAME.get(host);
                return answer == null ? builtin.lookupByName(host, policy) : answer.get().stream().map(InetAddress::ofLiteral);
            }

            @Override
            public String lookupByAddress(byte[] address) throws UnknownHostException {
                return builtin.lookupByAddress(address);
            }
        };
    }

    @Override
    public String name() {
        return "lockstep-tests";
    }
}
