from latchd.v1 import latch_pb2 as _latch_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor
MEMBER_ROLE_LEARNER: MemberRole
MEMBER_ROLE_OBSERVER: MemberRole
MEMBER_ROLE_UNSPECIFIED: MemberRole
MEMBER_ROLE_VOTER: MemberRole
REPLICATION_STATE_PROBE: ReplicationState
REPLICATION_STATE_REPLICATE: ReplicationState
REPLICATION_STATE_SNAPSHOT: ReplicationState
REPLICATION_STATE_UNSPECIFIED: ReplicationState
RIGHT_ADMIN: Right
RIGHT_HOLD: Right
RIGHT_OBSERVE: Right
RIGHT_OPERATE: Right
RIGHT_UNSPECIFIED: Right
ROLE_CANDIDATE: Role
ROLE_FOLLOWER: Role
ROLE_LEADER: Role
ROLE_PRE_CANDIDATE: Role
ROLE_UNSPECIFIED: Role

class AccessChange(_message.Message):
    __slots__ = ["added", "by", "removed", "wall_time_ms"]
    ADDED_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    WALL_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    added: _containers.RepeatedCompositeFieldContainer[AccessRule]
    by: str
    removed: _containers.RepeatedCompositeFieldContainer[AccessRule]
    wall_time_ms: int
    def __init__(self, added: _Optional[_Iterable[_Union[AccessRule, _Mapping]]] = ..., removed: _Optional[_Iterable[_Union[AccessRule, _Mapping]]] = ..., by: _Optional[str] = ..., wall_time_ms: _Optional[int] = ...) -> None: ...

class AccessRule(_message.Message):
    __slots__ = ["identity", "latch", "namespace", "right"]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    RIGHT_FIELD_NUMBER: _ClassVar[int]
    identity: str
    latch: str
    namespace: str
    right: Right
    def __init__(self, identity: _Optional[str] = ..., right: _Optional[_Union[Right, str]] = ..., namespace: _Optional[str] = ..., latch: _Optional[str] = ...) -> None: ...

class BackupRequest(_message.Message):
    __slots__ = ["stale", "will_confirm"]
    STALE_FIELD_NUMBER: _ClassVar[int]
    WILL_CONFIRM_FIELD_NUMBER: _ClassVar[int]
    stale: bool
    will_confirm: bool
    def __init__(self, stale: bool = ..., will_confirm: bool = ...) -> None: ...

class BackupResponse(_message.Message):
    __slots__ = ["file_bytes", "part", "summary"]
    FILE_BYTES_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    file_bytes: int
    part: bytes
    summary: BackupSummary
    def __init__(self, summary: _Optional[_Union[BackupSummary, _Mapping]] = ..., part: _Optional[bytes] = ..., file_bytes: _Optional[int] = ...) -> None: ...

class BackupSummary(_message.Message):
    __slots__ = ["age_ms", "cluster", "index", "latches", "node", "sessions", "state_digest", "state_time_ms"]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LATCHES_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    STATE_DIGEST_FIELD_NUMBER: _ClassVar[int]
    STATE_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    age_ms: int
    cluster: str
    index: int
    latches: int
    node: int
    sessions: int
    state_digest: int
    state_time_ms: int
    def __init__(self, cluster: _Optional[str] = ..., node: _Optional[int] = ..., index: _Optional[int] = ..., latches: _Optional[int] = ..., sessions: _Optional[int] = ..., state_digest: _Optional[int] = ..., age_ms: _Optional[int] = ..., state_time_ms: _Optional[int] = ...) -> None: ...

class ChangeAccessRequest(_message.Message):
    __slots__ = ["added", "removed", "revision"]
    ADDED_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    added: _containers.RepeatedCompositeFieldContainer[AccessRule]
    removed: _containers.RepeatedCompositeFieldContainer[AccessRule]
    revision: int
    def __init__(self, revision: _Optional[int] = ..., added: _Optional[_Iterable[_Union[AccessRule, _Mapping]]] = ..., removed: _Optional[_Iterable[_Union[AccessRule, _Mapping]]] = ...) -> None: ...

class ChangeAccessResponse(_message.Message):
    __slots__ = ["index"]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    index: int
    def __init__(self, index: _Optional[int] = ...) -> None: ...

class ChangeMembersRequest(_message.Message):
    __slots__ = ["force", "level", "remove", "size"]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    force: bool
    level: int
    remove: int
    size: int
    def __init__(self, remove: _Optional[int] = ..., size: _Optional[int] = ..., level: _Optional[int] = ..., force: bool = ...) -> None: ...

class ChangeMembersResponse(_message.Message):
    __slots__ = ["refusal"]
    REFUSAL_FIELD_NUMBER: _ClassVar[int]
    refusal: str
    def __init__(self, refusal: _Optional[str] = ...) -> None: ...

class ConfirmBackupRequest(_message.Message):
    __slots__ = ["state_time_ms"]
    STATE_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    state_time_ms: int
    def __init__(self, state_time_ms: _Optional[int] = ...) -> None: ...

class ConfirmBackupResponse(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class ExpectRequest(_message.Message):
    __slots__ = ["expectation", "latch"]
    EXPECTATION_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    expectation: Expectation
    latch: _latch_pb2.LatchName
    def __init__(self, latch: _Optional[_Union[_latch_pb2.LatchName, _Mapping]] = ..., expectation: _Optional[_Union[Expectation, _Mapping]] = ...) -> None: ...

class Expectation(_message.Message):
    __slots__ = ["max_failures", "max_held_ms", "max_vacant_ms", "success_every_ms"]
    MAX_FAILURES_FIELD_NUMBER: _ClassVar[int]
    MAX_HELD_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_VACANT_MS_FIELD_NUMBER: _ClassVar[int]
    SUCCESS_EVERY_MS_FIELD_NUMBER: _ClassVar[int]
    max_failures: int
    max_held_ms: int
    max_vacant_ms: int
    success_every_ms: int
    def __init__(self, success_every_ms: _Optional[int] = ..., max_held_ms: _Optional[int] = ..., max_vacant_ms: _Optional[int] = ..., max_failures: _Optional[int] = ...) -> None: ...

class GetAccessRequest(_message.Message):
    __slots__ = ["question"]
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    question: AccessRule
    def __init__(self, question: _Optional[_Union[AccessRule, _Mapping]] = ...) -> None: ...

class GetAccessResponse(_message.Message):
    __slots__ = ["allowed", "caller", "changes", "index", "revision", "rules"]
    ALLOWED_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    allowed: bool
    caller: str
    changes: _containers.RepeatedCompositeFieldContainer[AccessChange]
    index: int
    revision: int
    rules: _containers.RepeatedCompositeFieldContainer[AccessRule]
    def __init__(self, caller: _Optional[str] = ..., revision: _Optional[int] = ..., rules: _Optional[_Iterable[_Union[AccessRule, _Mapping]]] = ..., changes: _Optional[_Iterable[_Union[AccessChange, _Mapping]]] = ..., allowed: bool = ..., index: _Optional[int] = ...) -> None: ...

class GetLatchRequest(_message.Message):
    __slots__ = ["name", "namespace", "stale"]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    STALE_FIELD_NUMBER: _ClassVar[int]
    name: str
    namespace: str
    stale: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., stale: bool = ...) -> None: ...

class GetLatchResponse(_message.Message):
    __slots__ = ["age_ms", "index", "latch"]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    age_ms: int
    index: int
    latch: LatchEntry
    def __init__(self, latch: _Optional[_Union[LatchEntry, _Mapping]] = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ...) -> None: ...

class Identity(_message.Message):
    __slots__ = ["disks", "life", "processes", "rivals", "stands_back"]
    class DisksEntry(_message.Message):
        __slots__ = ["key", "value"]
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: int
        def __init__(self, key: _Optional[int] = ..., value: _Optional[int] = ...) -> None: ...
    DISKS_FIELD_NUMBER: _ClassVar[int]
    LIFE_FIELD_NUMBER: _ClassVar[int]
    PROCESSES_FIELD_NUMBER: _ClassVar[int]
    RIVALS_FIELD_NUMBER: _ClassVar[int]
    STANDS_BACK_FIELD_NUMBER: _ClassVar[int]
    disks: _containers.ScalarMap[int, int]
    life: int
    processes: _containers.RepeatedCompositeFieldContainer[ServerProcess]
    rivals: _containers.RepeatedScalarFieldContainer[str]
    stands_back: bool
    def __init__(self, life: _Optional[int] = ..., disks: _Optional[_Mapping[int, int]] = ..., processes: _Optional[_Iterable[_Union[ServerProcess, _Mapping]]] = ..., rivals: _Optional[_Iterable[str]] = ..., stands_back: bool = ...) -> None: ...

class Job(_message.Message):
    __slots__ = ["expectation", "held_since_ms", "holders", "last_crashed", "last_exit_status", "last_success_ms", "latch", "pause", "unused", "violations", "waiters"]
    EXPECTATION_FIELD_NUMBER: _ClassVar[int]
    HELD_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    LAST_CRASHED_FIELD_NUMBER: _ClassVar[int]
    LAST_EXIT_STATUS_FIELD_NUMBER: _ClassVar[int]
    LAST_SUCCESS_MS_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    PAUSE_FIELD_NUMBER: _ClassVar[int]
    UNUSED_FIELD_NUMBER: _ClassVar[int]
    VIOLATIONS_FIELD_NUMBER: _ClassVar[int]
    WAITERS_FIELD_NUMBER: _ClassVar[int]
    expectation: Expectation
    held_since_ms: int
    holders: int
    last_crashed: bool
    last_exit_status: int
    last_success_ms: int
    latch: _latch_pb2.LatchName
    pause: _latch_pb2.PauseState
    unused: bool
    violations: _containers.RepeatedCompositeFieldContainer[Violation]
    waiters: int
    def __init__(self, latch: _Optional[_Union[_latch_pb2.LatchName, _Mapping]] = ..., expectation: _Optional[_Union[Expectation, _Mapping]] = ..., pause: _Optional[_Union[_latch_pb2.PauseState, _Mapping]] = ..., holders: _Optional[int] = ..., waiters: _Optional[int] = ..., held_since_ms: _Optional[int] = ..., last_success_ms: _Optional[int] = ..., last_exit_status: _Optional[int] = ..., violations: _Optional[_Iterable[_Union[Violation, _Mapping]]] = ..., unused: bool = ..., last_crashed: bool = ...) -> None: ...

class JobChange(_message.Message):
    __slots__ = ["index"]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    index: int
    def __init__(self, index: _Optional[int] = ...) -> None: ...

class LatchEntry(_message.Message):
    __slots__ = ["held_ms", "name", "namespace", "state"]
    HELD_MS_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    held_ms: int
    name: str
    namespace: str
    state: _latch_pb2.LatchState
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., state: _Optional[_Union[_latch_pb2.LatchState, _Mapping]] = ..., held_ms: _Optional[int] = ...) -> None: ...

class ListJobsResponse(_message.Message):
    __slots__ = ["jobs", "next_page_token", "now_ms"]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    NOW_MS_FIELD_NUMBER: _ClassVar[int]
    jobs: _containers.RepeatedCompositeFieldContainer[Job]
    next_page_token: str
    now_ms: int
    def __init__(self, jobs: _Optional[_Iterable[_Union[Job, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., now_ms: _Optional[int] = ...) -> None: ...

class ListLatchesRequest(_message.Message):
    __slots__ = ["namespace", "page_size", "page_token", "prefix"]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    page_size: int
    page_token: str
    prefix: str
    def __init__(self, namespace: _Optional[str] = ..., prefix: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListLatchesResponse(_message.Message):
    __slots__ = ["index", "latches", "next_page_token"]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LATCHES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    index: int
    latches: _containers.RepeatedCompositeFieldContainer[LatchEntry]
    next_page_token: str
    def __init__(self, latches: _Optional[_Iterable[_Union[LatchEntry, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., index: _Optional[int] = ...) -> None: ...

class MemberStatus(_message.Message):
    __slots__ = ["client_address", "id", "leaving", "linked", "peer_address", "replication", "role"]
    CLIENT_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    LEAVING_FIELD_NUMBER: _ClassVar[int]
    LINKED_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    client_address: str
    id: int
    leaving: bool
    linked: bool
    peer_address: str
    replication: Replication
    role: MemberRole
    def __init__(self, id: _Optional[int] = ..., peer_address: _Optional[str] = ..., client_address: _Optional[str] = ..., linked: bool = ..., role: _Optional[_Union[MemberRole, str]] = ..., leaving: bool = ..., replication: _Optional[_Union[Replication, _Mapping]] = ...) -> None: ...

class NodeStatus(_message.Message):
    __slots__ = ["authority", "certificate_problem", "certificate_seconds", "certificate_warnings", "commit_index", "configuration_age_ms", "configuration_problem", "current_term", "durable_index", "id", "insecure", "known_level", "last_applied", "last_log_index", "latches", "leader_id", "level", "outdated_clients", "problems", "ready", "role", "sessions", "shortest_ttl_ms", "snapshot_index", "state_digest", "sync_ms", "trusted_authorities", "trusts_old_authority", "uptime_ms", "version"]
    class ProblemsEntry(_message.Message):
        __slots__ = ["key", "value"]
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    AUTHORITY_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_PROBLEM_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_SECONDS_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_WARNINGS_FIELD_NUMBER: _ClassVar[int]
    COMMIT_INDEX_FIELD_NUMBER: _ClassVar[int]
    CONFIGURATION_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    CONFIGURATION_PROBLEM_FIELD_NUMBER: _ClassVar[int]
    CURRENT_TERM_FIELD_NUMBER: _ClassVar[int]
    DURABLE_INDEX_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    INSECURE_FIELD_NUMBER: _ClassVar[int]
    KNOWN_LEVEL_FIELD_NUMBER: _ClassVar[int]
    LAST_APPLIED_FIELD_NUMBER: _ClassVar[int]
    LAST_LOG_INDEX_FIELD_NUMBER: _ClassVar[int]
    LATCHES_FIELD_NUMBER: _ClassVar[int]
    LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    OUTDATED_CLIENTS_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    SHORTEST_TTL_MS_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_INDEX_FIELD_NUMBER: _ClassVar[int]
    STATE_DIGEST_FIELD_NUMBER: _ClassVar[int]
    SYNC_MS_FIELD_NUMBER: _ClassVar[int]
    TRUSTED_AUTHORITIES_FIELD_NUMBER: _ClassVar[int]
    TRUSTS_OLD_AUTHORITY_FIELD_NUMBER: _ClassVar[int]
    UPTIME_MS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    authority: int
    certificate_problem: str
    certificate_seconds: int
    certificate_warnings: _containers.RepeatedScalarFieldContainer[str]
    commit_index: int
    configuration_age_ms: int
    configuration_problem: str
    current_term: int
    durable_index: int
    id: int
    insecure: bool
    known_level: int
    last_applied: int
    last_log_index: int
    latches: int
    leader_id: int
    level: int
    outdated_clients: _containers.RepeatedScalarFieldContainer[str]
    problems: _containers.ScalarMap[str, str]
    ready: bool
    role: Role
    sessions: int
    shortest_ttl_ms: int
    snapshot_index: int
    state_digest: int
    sync_ms: int
    trusted_authorities: _containers.RepeatedScalarFieldContainer[int]
    trusts_old_authority: bool
    uptime_ms: int
    version: str
    def __init__(self, id: _Optional[int] = ..., version: _Optional[str] = ..., role: _Optional[_Union[Role, str]] = ..., ready: bool = ..., uptime_ms: _Optional[int] = ..., level: _Optional[int] = ..., known_level: _Optional[int] = ..., current_term: _Optional[int] = ..., leader_id: _Optional[int] = ..., commit_index: _Optional[int] = ..., last_applied: _Optional[int] = ..., last_log_index: _Optional[int] = ..., snapshot_index: _Optional[int] = ..., problems: _Optional[_Mapping[str, str]] = ..., durable_index: _Optional[int] = ..., sessions: _Optional[int] = ..., latches: _Optional[int] = ..., state_digest: _Optional[int] = ..., sync_ms: _Optional[int] = ..., shortest_ttl_ms: _Optional[int] = ..., certificate_seconds: _Optional[int] = ..., certificate_warnings: _Optional[_Iterable[str]] = ..., authority: _Optional[int] = ..., outdated_clients: _Optional[_Iterable[str]] = ..., certificate_problem: _Optional[str] = ..., insecure: bool = ..., configuration_age_ms: _Optional[int] = ..., configuration_problem: _Optional[str] = ..., trusted_authorities: _Optional[_Iterable[int]] = ..., trusts_old_authority: bool = ...) -> None: ...

class PauseRequest(_message.Message):
    __slots__ = ["by", "for_ms", "latch", "reason"]
    BY_FIELD_NUMBER: _ClassVar[int]
    FOR_MS_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    by: str
    for_ms: int
    latch: _latch_pb2.LatchName
    reason: str
    def __init__(self, latch: _Optional[_Union[_latch_pb2.LatchName, _Mapping]] = ..., reason: _Optional[str] = ..., for_ms: _Optional[int] = ..., by: _Optional[str] = ...) -> None: ...

class Replication(_message.Message):
    __slots__ = ["last_heard_ms", "match_index", "next_index", "state"]
    LAST_HEARD_MS_FIELD_NUMBER: _ClassVar[int]
    MATCH_INDEX_FIELD_NUMBER: _ClassVar[int]
    NEXT_INDEX_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    last_heard_ms: int
    match_index: int
    next_index: int
    state: ReplicationState
    def __init__(self, match_index: _Optional[int] = ..., next_index: _Optional[int] = ..., state: _Optional[_Union[ReplicationState, str]] = ..., last_heard_ms: _Optional[int] = ...) -> None: ...

class ResumeRequest(_message.Message):
    __slots__ = ["latch"]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    latch: _latch_pb2.LatchName
    def __init__(self, latch: _Optional[_Union[_latch_pb2.LatchName, _Mapping]] = ...) -> None: ...

class ServerProcess(_message.Message):
    __slots__ = ["age_ms", "number", "server", "silence_ms"]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    SERVER_FIELD_NUMBER: _ClassVar[int]
    SILENCE_MS_FIELD_NUMBER: _ClassVar[int]
    age_ms: int
    number: int
    server: int
    silence_ms: int
    def __init__(self, server: _Optional[int] = ..., number: _Optional[int] = ..., age_ms: _Optional[int] = ..., silence_ms: _Optional[int] = ...) -> None: ...

class StatusRequest(_message.Message):
    __slots__ = ["write"]
    WRITE_FIELD_NUMBER: _ClassVar[int]
    write: bool
    def __init__(self, write: bool = ...) -> None: ...

class StatusResponse(_message.Message):
    __slots__ = ["cluster", "identity", "members", "node", "replaced", "size"]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    REPLACED_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    identity: Identity
    members: _containers.RepeatedCompositeFieldContainer[MemberStatus]
    node: NodeStatus
    replaced: _containers.RepeatedCompositeFieldContainer[MemberStatus]
    size: int
    def __init__(self, cluster: _Optional[str] = ..., node: _Optional[_Union[NodeStatus, _Mapping]] = ..., members: _Optional[_Iterable[_Union[MemberStatus, _Mapping]]] = ..., identity: _Optional[_Union[Identity, _Mapping]] = ..., size: _Optional[int] = ..., replaced: _Optional[_Iterable[_Union[MemberStatus, _Mapping]]] = ...) -> None: ...

class Violation(_message.Message):
    __slots__ = ["kind", "text"]
    KIND_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    kind: str
    text: str
    def __init__(self, kind: _Optional[str] = ..., text: _Optional[str] = ...) -> None: ...

class Role(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class MemberRole(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class ReplicationState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class Right(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []
