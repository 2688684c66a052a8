"""Single calls of etcd's API. The messages come from the client aetcd, so they owe nothing to latchd's own files."""
import queue
import threading

import grpc
from aetcd.rpc import rpc_pb2 as rpc
from google.protobuf import descriptor_pb2, message_factory

# Debug builds on a busy machine are slow. No check depends on this time.
PATIENCE = 40
HAS_LEADER = (("hasleader", "true"),)

# No Python client has the Lock and Election services. Fields count from 1; a type that is not named is bytes.
MESSAGES = {
    "LockRequest": "name lease:int64", "LockResponse": "header:ResponseHeader key",
    "UnlockRequest": "key", "UnlockResponse": "header:ResponseHeader",
    "LeaderKey": "name key rev:int64 lease:int64",
    "CampaignRequest": "name lease:int64 value", "CampaignResponse": "header:ResponseHeader leader:LeaderKey",
    "ProclaimRequest": "leader:LeaderKey value", "ProclaimResponse": "header:ResponseHeader",
    "ResignRequest": "leader:LeaderKey", "ResignResponse": "header:ResponseHeader",
    "LeaderRequest": "name", "LeaderResponse": "header:ResponseHeader kv:mvccpb.KeyValue",
}


def find_methods():
    """Returns the path and the two classes of each call, by the call's name."""
    pool = rpc.DESCRIPTOR.pool
    file = descriptor_pb2.FileDescriptorProto(
        name="locks.proto", package="etcdserverpb", syntax="proto3", dependency=["rpc.proto", "kv.proto"])
    for name, fields in MESSAGES.items():
        message = file.message_type.add(name=name)
        for number, text in enumerate(fields.split(), 1):
            field, _, kind = text.partition(":")
            scalar = {"": "TYPE_BYTES", "int64": "TYPE_INT64"}.get(kind)
            message.field.add(name=field, number=number, **({"type": scalar} if scalar else {"type_name": kind}))
    added = pool.AddSerializedFile(file.SerializeToString()).message_types_by_name
    methods = {
        method.name: (f"/{service.full_name}/{method.name}", method.input_type, method.output_type)
        for service in rpc.DESCRIPTOR.services_by_name.values() for method in service.methods}
    for name in ("Lock", "Unlock", "Campaign", "Proclaim", "Resign", "Leader", "Observe"):
        service = "v3lockpb.Lock" if name in ("Lock", "Unlock") else "v3electionpb.Election"
        stem = "Leader" if name == "Observe" else name
        methods[name] = (f"/{service}/{name}", added[stem + "Request"], added[stem + "Response"])
    return {name: (path, *map(message_factory.GetMessageClass, kinds)) for name, (path, *kinds) in methods.items()}


METHODS = find_methods()


class Stream:
    """A call with many responses. It reads nothing before the first `next`."""

    def __init__(self, client, method):
        path, self.request, response = METHODS[method]
        self.outgoing, self.incoming, self.reader = queue.SimpleQueue(), queue.SimpleQueue(), None
        self.call = client.channel.stream_stream(path, self.request.SerializeToString, response.FromString)(
            iter(self.outgoing.get, None), metadata=client.metadata)

    def send(self, **fields):
        self.outgoing.put(self.request(**fields))
        return self

    def half_close(self):
        self.outgoing.put(None)
        return self

    def reset(self):
        self.call.cancel()
        self.half_close()

    def read_all(self):
        try:
            for response in self.call:
                self.incoming.put(response)
        except grpc.RpcError:
            pass  # `end` reports the status.
        self.incoming.put(None)

    def next_or_none(self):
        """Returns None at the end of the stream."""
        if not self.reader:
            self.reader = threading.Thread(target=self.read_all, daemon=True)
            self.reader.start()
        try:
            return self.incoming.get(timeout=PATIENCE)
        except queue.Empty:
            raise AssertionError(f"the stream is silent for {PATIENCE} s") from None

    def next(self):
        response = self.next_or_none()
        assert response is not None, f"the stream has ended: {self.call.code().name} {self.call.details()}"
        return response

    def events(self, count):
        """The next events of a watch, however the server divides them into responses."""
        events = []
        while len(events) < count:
            response = self.next()
            assert response.events, f"a response without events: {response}"
            events += response.events
        return events

    def end(self):
        """Expects the end, and returns its code and text."""
        response = self.next_or_none()
        assert response is None, f"the stream goes on: {response}"
        return self.call.code().name, self.call.details()


class Client:
    """A connection to one node. Every unary call is a method with the fields of its request: `Range(key=b"a")`."""

    def __init__(self, address, certificate=None, metadata=(), authority=None):
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0),
                   ("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 200)]
        if authority:
            options.append(("grpc.default_authority", authority))
        if certificate:
            files = ((certificate / name).read_bytes() for name in ("ca.crt", "tls.key", "tls.crt"))
            self.channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(*files), options)
        else:
            self.channel = grpc.insecure_channel(address, options)
        self.metadata, self.streams = metadata, []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for stream in self.streams:
            stream.reset()
        self.channel.close()

    def __getattr__(self, method):
        def call(timeout=PATIENCE, **fields):
            stub, request = self.prepare(method, fields)
            return stub(request, timeout=timeout, metadata=self.metadata)

        return call

    def prepare(self, method, fields):
        path, request, response = METHODS[method]
        return self.channel.unary_unary(path, request.SerializeToString, response.FromString), request(**fields)

    def begin(self, method, timeout=None, **fields):
        """Starts a unary call, and returns its future."""
        stub, request = self.prepare(method, fields)
        return stub.future(request, timeout=timeout, metadata=self.metadata)

    def stream(self, method):
        self.streams.append(Stream(self, method))
        return self.streams[-1]

    def grant(self, ttl=300):
        return self.LeaseGrant(TTL=ttl).ID

    def renew(self, lease):
        """Returns the TTL."""
        return self.stream("LeaseKeepAlive").send(ID=lease).half_close().next().TTL

    def watch(self, **fields):
        """Opens a stream with one watch, and takes its `created`."""
        stream = self.stream("Watch").send(create_request=fields)
        created = stream.next()
        assert created.created and not created.canceled and not created.events, created
        return stream

    def queue(self, name):
        """The keys of a lock, oldest first."""
        return list(self.Range(**under(name + b"/"), sort_target="CREATE", sort_order="ASCEND").kvs)


def under(prefix):
    return {"key": prefix, "range_end": prefix[:-1] + bytes([prefix[-1] + 1])}


def put(key, lease, value=b"", **more):
    return {"request_put": {"key": key, "lease": lease, "value": value, **more}}


def get(key, **more):
    return {"request_range": {"key": key, **more}}


def delete(key, **more):
    return {"request_delete_range": {"key": key, **more}}


def created_at(key, revision):
    return {"key": key, "target": "CREATE", "create_revision": revision}


def rounded(ttl):
    """The granted TTL, if that is a multiple of 100 s. A late answer of latchd promises only what is left."""
    return -(-int(ttl) // 100) * 100


def outcome(call, *arguments, **fields):
    """Returns the code and the text with which a call ends."""
    try:
        call(*arguments, **fields)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    return "OK", ""
