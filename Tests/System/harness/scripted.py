"""A node whose answers a test writes, for those that real nodes give only by chance."""
import collections
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
from latchd.v1 import cluster_pb2, cluster_pb2_grpc, latch_pb2, latch_pb2_grpc

from .waiting import PATIENCE

wire = latch_pb2


def refuse(context, code, reason, message="no"):
    context.set_trailing_metadata([("latchd-reason", reason), ("latchd-message", message)])
    context.abort(code, message)


def holding(token, index=None):
    return wire.AcquireResponse(state=wire.ACQUIRE_STATE_HOLDING, fencing_token=token, index=index or token)


class Node(latch_pb2_grpc.LatchServiceServicer, cluster_pb2_grpc.ClusterServicer):
    """Grants everything, and reports losses only with renewals. A test replaces the functions `on_…`."""

    def __init__(self, name="test", options=(), credentials=None):
        self.name, self.life, self.has_leases, self.members = name, 1, True, []
        self.on_join = lambda: wire.JoinResponse(state=wire.JOIN_STATE_HOLDING, fencing_token=5, index=5)
        self.role = cluster_pb2.ROLE_UNSPECIFIED
        self.seen = collections.defaultdict(list)
        self.news, self.lease_ids = {}, itertools.count(7)
        self.on_acquire = lambda request, context: [holding(request.request_id)]
        self.on_mode = lambda request, context: context.abort(grpc.StatusCode.UNIMPLEMENTED, "no such method")
        self.on_release = self.on_grant = self.on_status = lambda context: None
        # False leaves out the answer.
        self.on_beat = lambda request: None
        self.server = grpc.server(ThreadPoolExecutor(64), options=options)
        latch_pb2_grpc.add_LatchServiceServicer_to_server(self, self.server)
        cluster_pb2_grpc.add_ClusterServicer_to_server(self, self.server)
        free = "127.0.0.1:0"
        port = self.server.add_secure_port(free, credentials) if credentials else self.server.add_insecure_port(free)
        self.address = f"127.0.0.1:{port}"
        self.server.start()

    def stay(self, context):
        ended = threading.Event()
        if context.add_callback(ended.set):
            ended.wait(PATIENCE)
        return iter(())

    def Status(self, request, context):
        self.on_status(context)
        identity = {"life": self.life, "disks": {1: 0xA0 + self.life}}
        return cluster_pb2.StatusResponse(
            cluster=self.name, node={"id": 1, "ready": True, "role": self.role}, identity=identity,
            members=[{"client_address": address} for address in self.members])

    def GrantLease(self, request, context):
        if not self.has_leases:
            refuse(context, grpc.StatusCode.FAILED_PRECONDITION, "upgrade-needed")
        self.seen["grant"].append(dict(context.invocation_metadata()))
        self.valid = request.ttl_ms
        self.on_grant(context)
        return wire.GrantLeaseResponse(lease_id=next(self.lease_ids), valid_for_ms=self.valid)

    def RevokeLease(self, request, context):
        self.seen["revoke"].append(request)
        return wire.RevokeLeaseResponse()

    def WatchLease(self, request, context):
        return self.stay(context)

    def on_stream(self, context):
        """A stream of renewals begins."""

    def KeepAlive(self, requests, context):
        self.on_stream(context)
        for request in requests:
            self.seen["beat"].append(request)
            if self.on_beat(request) is False:
                continue
            state = {"state": wire.SESSION_STATE_ALIVE, "valid_for_ms": self.valid, **self.news}
            yield wire.KeepAliveResponse(
                sequence=request.sequence, leases=[{"lease_id": one.lease_id, **state} for one in request.leases],
                sessions=[{"session_id": one.id, **state} for one in request.sessions])

    def Acquire(self, request, context):
        self.seen["acquire"].append(request)
        yield from self.on_acquire(request, context)

    def AcquireInMode(self, request, context):
        self.seen["mode"].append(request)
        yield from self.on_mode(request, context)

    def Release(self, request, context):
        self.seen["release"].append(request.request_id)
        self.seen["exit"].append(request.exit_status if request.HasField("exit_status") else None)
        self.on_release(context)
        return wire.ReleaseResponse()

    def Publish(self, request, context):
        return self.on_publish(request, context)

    def Observe(self, request, context):
        yield from self.on_observe(request, context)

    def OpenSession(self, request, context):
        self.valid = request.ttl_ms
        number = next(self.lease_ids)
        life = {"session_id": number, "state": wire.SESSION_STATE_ALIVE, "valid_for_ms": self.valid}
        return wire.OpenSessionResponse(session={"id": number}, life=life)

    def Join(self, request, context):
        yield self.on_join()
        if not request.no_wait:
            self.stay(context)

    def CloseSession(self, request, context):
        return wire.CloseSessionResponse()
