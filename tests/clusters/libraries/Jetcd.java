// The program that __init__.py describes, with jetcd.

import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;

Client client;

void main(String[] arguments) {
    var builder = Client.builder().endpoints(arguments[0]);
    if (arguments.length > 1) {
        builder.user(bytes(arguments[1])).password(bytes(arguments[1]));
    }
    client = builder.build();
    var input = new Scanner(System.in);
    while (input.hasNext()) {
        switch (input.next()) {
            case "get" -> get(bytes(input.next()));
            case "watch" -> watch(bytes(input.next()));
            default -> hold(bytes(input.next()), input.nextLong());
        }
    }
    System.exit(0);
}

void get(ByteSequence key) {
    client.getKVClient().get(key)
        .thenAccept(response -> IO.println("got " + response.getKvs().get(0).getValue()))
        .exceptionally(error -> report("get", error));
}

void hold(ByteSequence key, long ttl) {
    long lease = client.getLeaseClient().grant(ttl).join().getID();
    client.getLeaseClient().keepAlive(lease, Observers.<LeaseKeepAliveResponse>builder()
        .onError(error -> report("renewal", error))
        .onCompleted(() -> IO.println("error lease is given up"))
        .build());
    client.getKVClient().put(key, bytes("held"), PutOption.builder().withLeaseId(lease).build()).join();
    watch(bytes("watched"));
    var serializable = GetOption.builder().withSerializable(true).build();
    Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(
        () -> client.getKVClient().get(key, serializable).exceptionally(error -> report("serializable", error)),
        0, 50, TimeUnit.MILLISECONDS);
}

void watch(ByteSequence key) {
    client.getWatchClient().watch(
        key,
        WatchOption.builder().withRevision(1).build(),
        response -> response.getEvents().forEach(
            event -> IO.println("event " + event.getKeyValue().getValue())),
        error -> report("watch", error));
}

<T> T report(String source, Throwable error) {
    IO.println("error " + source + " " + error.getMessage());
    return null;
}

ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
}
