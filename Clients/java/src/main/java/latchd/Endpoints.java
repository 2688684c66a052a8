package latchd;

import java.io.IOException;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.util.Collections;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The addresses at which a client looks for its cluster. */
final class Endpoints {
    private static final Pattern ADDRESS =
        Pattern.compile("(?:(?:https?|grpc|tcp)://|dns:///)?([a-z0-9._-]+|\\[[0-9a-f:.]+]):0*([1-9][0-9]{0,4})/?");

    private final List<String> listed;
    private final Threads threads;
    /** A socket dials only the first address of a name, and none while the name service is down. */
    final Map<String, List<String>> resolved = new ConcurrentHashMap<>();
    private final Set<String> resolving = ConcurrentHashMap.newKeySet();
    private volatile List<String> members = List.of();

    Endpoints(List<String> listed, Threads threads) {
        this.listed = listed;
        this.threads = threads;
    }

    /** Returns the given addresses, else those in the certificate's folder, else those of this machine. */
    static List<String> find(String given, Path folder) {
        if (given != null) {
            return parse(given);
        }
        if (folder == null || !Files.exists(folder.resolve("endpoints"), LinkOption.NOFOLLOW_LINKS)) {
            return parse("127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403");
        }
        try {
            return parse(Tls.readText(folder.resolve("endpoints")).replaceAll("#.*", ""));
        } catch (IOException | IllegalArgumentException bad) {
            throw new IllegalArgumentException(folder.resolve("endpoints") + " cannot be used: " + bad.getMessage(),
                bad);
        }
    }

    private static List<String> parse(String list) {
        Set<String> addresses = new LinkedHashSet<>();
        for (String text : list.split("(?U)[\\s,;\"']+")) {
            if (!text.isEmpty()) {
                addresses.add(normal(text).orElseThrow(() ->
                    new IllegalArgumentException(
                        "the endpoint " + Json.quote(text) + " is not host:port or [ipv6]:port")));
            }
        }
        Options.require(!addresses.isEmpty(), "the list of endpoints has no address");
        return List.copyOf(addresses);
    }

    private static Optional<String> normal(String text) {
        Matcher parts = ADDRESS.matcher(text.toLowerCase(Locale.ROOT));
        boolean fits = parts.matches() && Integer.parseInt(parts.group(2)) < 65536;
        return fits ? Optional.of(parts.group(1) + ":" + parts.group(2)) : Optional.empty();
    }

    /** If a node was not reached at a member's address, a proxy is between, and the others may lead elsewhere. */
    void learn(String from, List<String> told) {
        List<String> addresses = told.stream().flatMap(text -> normal(text).stream()).toList();
        if (addresses.contains(from) || !Collections.disjoint(addresses, numbers(from))) {
            members = addresses;
        }
    }

    /** Whether the address is that of one member. Any other may be a balancer. */
    boolean isMember(String address) {
        return Collections.frequency(members, address) == 1;
    }

    boolean isListed(String address) {
        return listed.stream().anyMatch(name -> name.equals(address) || numbers(name).contains(address));
    }

    /** All endpoints and members, and then the addresses of those names that have at least so many. */
    List<String> all(int least) {
        Set<String> all = new LinkedHashSet<>(listed);
        all.addAll(members);
        List.copyOf(all).stream().filter(name -> numbers(name).size() >= least)
            .map(this::numbers).forEach(all::addAll);
        return List.copyOf(all);
    }

    String after(String address) {
        List<String> all = all(1);
        return all.get((all.indexOf(address) + 1) % all.size());
    }

    private List<String> numbers(String name) {
        return resolved.getOrDefault(name, List.of());
    }

    static boolean isNumeric(String address) {
        return address.matches("\\[.*|[0-9.:]+");
    }

    /** Looks the names up in the background. */
    void refresh() {
        for (String name : all(1)) {
            if (!isNumeric(name) && resolving.add(name)) {
                threads.start(() -> resolve(name));
            }
        }
    }

    private void resolve(String name) {
        String[] parts = name.split(":");
        try {
            resolved.put(name, Stream.of(InetAddress.getAllByName(parts[0])).map(InetAddress::getHostAddress)
                .map(host -> (host.contains(":") ? "[" + host + "]" : host) + ":" + parts[1]).toList());
        } catch (UnknownHostException unknown) {
            resolved.putIfAbsent(name, List.of());
        } finally {
            resolving.remove(name);
        }
    }
}
