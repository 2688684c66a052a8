from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

ACQUIRE_STATE_BUSY: AcquireState
ACQUIRE_STATE_HOLDING: AcquireState
ACQUIRE_STATE_OUT: AcquireState
ACQUIRE_STATE_QUEUED: AcquireState
ACQUIRE_STATE_SKIPPED: AcquireState
ACQUIRE_STATE_UNSPECIFIED: AcquireState
CAUSE_CLOSED: Cause
CAUSE_DELETED: Cause
CAUSE_EVICTED: Cause
CAUSE_EXPIRED: Cause
CAUSE_HANDED_OVER: Cause
CAUSE_JOINED: Cause
CAUSE_RESIGNED: Cause
CAUSE_RESTORED: Cause
CAUSE_UNSPECIFIED: Cause
DELETION_DELETED: Deletion
DELETION_NO_SUCH_LATCH: Deletion
DELETION_SPARED: Deletion
DELETION_UNSPECIFIED: Deletion
DESCRIPTOR: _descriptor.FileDescriptor
DRAIN_END_FORCED: DrainEnd
DRAIN_END_IN_TIME: DrainEnd
DRAIN_END_UNSPECIFIED: DrainEnd
DRAIN_KIND_EVICTION: DrainKind
DRAIN_KIND_HAND_OVER: DrainKind
DRAIN_KIND_PREEMPTION: DrainKind
DRAIN_KIND_UNSPECIFIED: DrainKind
GRANT_STATE_DRAINING: GrantState
GRANT_STATE_GONE: GrantState
GRANT_STATE_UNSPECIFIED: GrantState
GRANT_STATE_VALID: GrantState
JOIN_STATE_HOLDING: JoinState
JOIN_STATE_OUT: JoinState
JOIN_STATE_QUEUED: JoinState
JOIN_STATE_UNSPECIFIED: JoinState
SESSION_STATE_ALIVE: SessionState
SESSION_STATE_JEOPARDY: SessionState
SESSION_STATE_LOST: SessionState
SESSION_STATE_UNSPECIFIED: SessionState
TOKEN_VERDICT_CURRENT: TokenVerdict
TOKEN_VERDICT_OUTDATED: TokenVerdict
TOKEN_VERDICT_UNKNOWN: TokenVerdict
TOKEN_VERDICT_UNSPECIFIED: TokenVerdict

class AcquireRequest(_message.Message):
    __slots__ = ["also", "hears_drain", "keeps_grant", "latch", "lease_id", "min_interval_ms", "participant", "preempt_drain_ms", "priority", "report_position", "request_id", "shared", "slots", "value", "wait_ms"]
    ALSO_FIELD_NUMBER: _ClassVar[int]
    HEARS_DRAIN_FIELD_NUMBER: _ClassVar[int]
    KEEPS_GRANT_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    MIN_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    PARTICIPANT_FIELD_NUMBER: _ClassVar[int]
    PREEMPT_DRAIN_MS_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    REPORT_POSITION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    also: _containers.RepeatedCompositeFieldContainer[LatchName]
    hears_drain: bool
    keeps_grant: bool
    latch: LatchName
    lease_id: int
    min_interval_ms: int
    participant: str
    preempt_drain_ms: int
    priority: int
    report_position: bool
    request_id: int
    shared: bool
    slots: int
    value: str
    wait_ms: int
    def __init__(self, lease_id: _Optional[int] = ..., request_id: _Optional[int] = ..., latch: _Optional[_Union[LatchName, _Mapping]] = ..., participant: _Optional[str] = ..., value: _Optional[str] = ..., wait_ms: _Optional[int] = ..., report_position: bool = ..., slots: _Optional[int] = ..., min_interval_ms: _Optional[int] = ..., shared: bool = ..., priority: _Optional[int] = ..., preempt_drain_ms: _Optional[int] = ..., also: _Optional[_Iterable[_Union[LatchName, _Mapping]]] = ..., hears_drain: bool = ..., keeps_grant: bool = ...) -> None: ...

class AcquireResponse(_message.Message):
    __slots__ = ["cause", "fencing_token", "grants", "heartbeat", "holder", "index", "pauses", "position", "session_id", "since_last_term_ms", "slot", "state", "term", "waits_for"]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    PAUSES_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SINCE_LAST_TERM_MS_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    WAITS_FOR_FIELD_NUMBER: _ClassVar[int]
    cause: Cause
    fencing_token: int
    grants: _containers.RepeatedCompositeFieldContainer[GroupGrant]
    heartbeat: bool
    holder: str
    index: int
    pauses: _containers.RepeatedCompositeFieldContainer[PauseState]
    position: int
    session_id: int
    since_last_term_ms: int
    slot: int
    state: AcquireState
    term: int
    waits_for: int
    def __init__(self, state: _Optional[_Union[AcquireState, str]] = ..., fencing_token: _Optional[int] = ..., term: _Optional[int] = ..., session_id: _Optional[int] = ..., position: _Optional[int] = ..., holder: _Optional[str] = ..., index: _Optional[int] = ..., cause: _Optional[_Union[Cause, str]] = ..., heartbeat: bool = ..., slot: _Optional[int] = ..., since_last_term_ms: _Optional[int] = ..., grants: _Optional[_Iterable[_Union[GroupGrant, _Mapping]]] = ..., waits_for: _Optional[int] = ..., pauses: _Optional[_Iterable[_Union[PauseState, _Mapping]]] = ...) -> None: ...

class CheckTokenRequest(_message.Message):
    __slots__ = ["fencing_token", "latch", "slot"]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    fencing_token: int
    latch: LatchName
    slot: int
    def __init__(self, latch: _Optional[_Union[LatchName, _Mapping]] = ..., fencing_token: _Optional[int] = ..., slot: _Optional[int] = ...) -> None: ...

class CheckTokenResponse(_message.Message):
    __slots__ = ["current_token", "index", "verdict"]
    CURRENT_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    current_token: int
    index: int
    verdict: TokenVerdict
    def __init__(self, verdict: _Optional[_Union[TokenVerdict, str]] = ..., current_token: _Optional[int] = ..., index: _Optional[int] = ...) -> None: ...

class CloseSessionRequest(_message.Message):
    __slots__ = ["session"]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    session: Session
    def __init__(self, session: _Optional[_Union[Session, _Mapping]] = ...) -> None: ...

class CloseSessionResponse(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class DeleteRequest(_message.Message):
    __slots__ = ["even_if_held", "latches"]
    EVEN_IF_HELD_FIELD_NUMBER: _ClassVar[int]
    LATCHES_FIELD_NUMBER: _ClassVar[int]
    even_if_held: bool
    latches: _containers.RepeatedCompositeFieldContainer[LatchName]
    def __init__(self, latches: _Optional[_Iterable[_Union[LatchName, _Mapping]]] = ..., even_if_held: bool = ...) -> None: ...

class DeleteResponse(_message.Message):
    __slots__ = ["deletions"]
    DELETIONS_FIELD_NUMBER: _ClassVar[int]
    deletions: _containers.RepeatedScalarFieldContainer[Deletion]
    def __init__(self, deletions: _Optional[_Iterable[_Union[Deletion, str]]] = ...) -> None: ...

class DrainRecord(_message.Message):
    __slots__ = ["by", "called_off", "in_pause", "kind", "log_time_ms", "participant", "wall_time_ms"]
    BY_FIELD_NUMBER: _ClassVar[int]
    CALLED_OFF_FIELD_NUMBER: _ClassVar[int]
    IN_PAUSE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    LOG_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    PARTICIPANT_FIELD_NUMBER: _ClassVar[int]
    WALL_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    by: str
    called_off: bool
    in_pause: bool
    kind: DrainKind
    log_time_ms: int
    participant: str
    wall_time_ms: int
    def __init__(self, kind: _Optional[_Union[DrainKind, str]] = ..., participant: _Optional[str] = ..., by: _Optional[str] = ..., log_time_ms: _Optional[int] = ..., wall_time_ms: _Optional[int] = ..., called_off: bool = ..., in_pause: bool = ...) -> None: ...

class DrainRequest(_message.Message):
    __slots__ = ["drain_ms", "evict", "fencing_token", "latch", "slot", "to"]
    DRAIN_MS_FIELD_NUMBER: _ClassVar[int]
    EVICT_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    drain_ms: int
    evict: bool
    fencing_token: int
    latch: LatchName
    slot: int
    to: str
    def __init__(self, latch: _Optional[_Union[LatchName, _Mapping]] = ..., fencing_token: _Optional[int] = ..., slot: _Optional[int] = ..., to: _Optional[str] = ..., drain_ms: _Optional[int] = ..., evict: bool = ...) -> None: ...

class DrainResponse(_message.Message):
    __slots__ = ["index", "state"]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    index: int
    state: LatchState
    def __init__(self, state: _Optional[_Union[LatchState, _Mapping]] = ..., index: _Optional[int] = ...) -> None: ...

class DrainState(_message.Message):
    __slots__ = ["fencing_token", "kind", "remaining_ms", "request_id", "slot", "successor"]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    SUCCESSOR_FIELD_NUMBER: _ClassVar[int]
    fencing_token: int
    kind: DrainKind
    remaining_ms: int
    request_id: int
    slot: int
    successor: str
    def __init__(self, request_id: _Optional[int] = ..., fencing_token: _Optional[int] = ..., slot: _Optional[int] = ..., remaining_ms: _Optional[int] = ..., successor: _Optional[str] = ..., kind: _Optional[_Union[DrainKind, str]] = ...) -> None: ...

class EvictRequest(_message.Message):
    __slots__ = ["fencing_token", "latch", "participant", "session_id"]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    PARTICIPANT_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    fencing_token: int
    latch: LatchName
    participant: str
    session_id: int
    def __init__(self, latch: _Optional[_Union[LatchName, _Mapping]] = ..., participant: _Optional[str] = ..., session_id: _Optional[int] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class EvictResponse(_message.Message):
    __slots__ = ["index", "state"]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    index: int
    state: LatchState
    def __init__(self, state: _Optional[_Union[LatchState, _Mapping]] = ..., index: _Optional[int] = ...) -> None: ...

class Failure(_message.Message):
    __slots__ = ["reason", "retry_after_ms"]
    REASON_FIELD_NUMBER: _ClassVar[int]
    RETRY_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    reason: str
    retry_after_ms: int
    def __init__(self, reason: _Optional[str] = ..., retry_after_ms: _Optional[int] = ...) -> None: ...

class GrantClaim(_message.Message):
    __slots__ = ["fencing_token", "request_id"]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    fencing_token: int
    request_id: int
    def __init__(self, request_id: _Optional[int] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class GrantLeaseRequest(_message.Message):
    __slots__ = ["ttl_ms"]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    ttl_ms: int
    def __init__(self, ttl_ms: _Optional[int] = ...) -> None: ...

class GrantLeaseResponse(_message.Message):
    __slots__ = ["lease_id", "ticket", "valid_for_ms"]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    TICKET_FIELD_NUMBER: _ClassVar[int]
    VALID_FOR_MS_FIELD_NUMBER: _ClassVar[int]
    lease_id: int
    ticket: str
    valid_for_ms: int
    def __init__(self, lease_id: _Optional[int] = ..., valid_for_ms: _Optional[int] = ..., ticket: _Optional[str] = ...) -> None: ...

class GrantVerdict(_message.Message):
    __slots__ = ["drain", "reason", "rejoin_after_ms", "request_id", "state"]
    DRAIN_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    REJOIN_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    drain: DrainState
    reason: str
    rejoin_after_ms: int
    request_id: int
    state: GrantState
    def __init__(self, request_id: _Optional[int] = ..., state: _Optional[_Union[GrantState, str]] = ..., reason: _Optional[str] = ..., drain: _Optional[_Union[DrainState, _Mapping]] = ..., rejoin_after_ms: _Optional[int] = ...) -> None: ...

class GroupGrant(_message.Message):
    __slots__ = ["fencing_token", "slot", "term"]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    fencing_token: int
    slot: int
    term: int
    def __init__(self, fencing_token: _Optional[int] = ..., term: _Optional[int] = ..., slot: _Optional[int] = ...) -> None: ...

class HandOverRequest(_message.Message):
    __slots__ = ["fencing_token", "latch", "lease_id", "request_id", "session", "slot", "to"]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    fencing_token: int
    latch: LatchName
    lease_id: int
    request_id: int
    session: Session
    slot: int
    to: str
    def __init__(self, latch: _Optional[_Union[LatchName, _Mapping]] = ..., session: _Optional[_Union[Session, _Mapping]] = ..., fencing_token: _Optional[int] = ..., to: _Optional[str] = ..., request_id: _Optional[int] = ..., lease_id: _Optional[int] = ..., slot: _Optional[int] = ...) -> None: ...

class HandOverResponse(_message.Message):
    __slots__ = ["index", "state"]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    index: int
    state: LatchState
    def __init__(self, state: _Optional[_Union[LatchState, _Mapping]] = ..., index: _Optional[int] = ...) -> None: ...

class HistoryRequest(_message.Message):
    __slots__ = ["after_token", "even_if_missing", "latch"]
    AFTER_TOKEN_FIELD_NUMBER: _ClassVar[int]
    EVEN_IF_MISSING_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    after_token: int
    even_if_missing: bool
    latch: LatchName
    def __init__(self, latch: _Optional[_Union[LatchName, _Mapping]] = ..., after_token: _Optional[int] = ..., even_if_missing: bool = ...) -> None: ...

class HistoryResponse(_message.Message):
    __slots__ = ["deleted_by", "index", "log_time_ms", "overlap_until_ms", "pauses", "terms", "truncated"]
    DELETED_BY_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LOG_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    OVERLAP_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    PAUSES_FIELD_NUMBER: _ClassVar[int]
    TERMS_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    deleted_by: str
    index: int
    log_time_ms: int
    overlap_until_ms: int
    pauses: _containers.RepeatedCompositeFieldContainer[PauseChange]
    terms: _containers.RepeatedCompositeFieldContainer[Term]
    truncated: bool
    def __init__(self, terms: _Optional[_Iterable[_Union[Term, _Mapping]]] = ..., truncated: bool = ..., index: _Optional[int] = ..., log_time_ms: _Optional[int] = ..., deleted_by: _Optional[str] = ..., overlap_until_ms: _Optional[int] = ..., pauses: _Optional[_Iterable[_Union[PauseChange, _Mapping]]] = ...) -> None: ...

class Holder(_message.Message):
    __slots__ = ["fencing_token", "name", "session_id", "slot", "term", "value"]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    fencing_token: int
    name: str
    session_id: int
    slot: int
    term: int
    value: str
    def __init__(self, slot: _Optional[int] = ..., name: _Optional[str] = ..., session_id: _Optional[int] = ..., fencing_token: _Optional[int] = ..., term: _Optional[int] = ..., value: _Optional[str] = ...) -> None: ...

class IdentifyRequest(_message.Message):
    __slots__ = ["identity", "within_ms"]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    WITHIN_MS_FIELD_NUMBER: _ClassVar[int]
    identity: str
    within_ms: int
    def __init__(self, identity: _Optional[str] = ..., within_ms: _Optional[int] = ...) -> None: ...

class IdentifyResponse(_message.Message):
    __slots__ = ["cluster", "endpoints", "identity", "leader"]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    endpoints: _containers.RepeatedScalarFieldContainer[str]
    identity: str
    leader: bool
    def __init__(self, identity: _Optional[str] = ..., cluster: _Optional[str] = ..., endpoints: _Optional[_Iterable[str]] = ..., leader: bool = ...) -> None: ...

class JoinRequest(_message.Message):
    __slots__ = ["no_wait", "participant", "request_id", "session"]
    NO_WAIT_FIELD_NUMBER: _ClassVar[int]
    PARTICIPANT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    no_wait: bool
    participant: str
    request_id: int
    session: Session
    def __init__(self, session: _Optional[_Union[Session, _Mapping]] = ..., participant: _Optional[str] = ..., request_id: _Optional[int] = ..., no_wait: bool = ...) -> None: ...

class JoinResponse(_message.Message):
    __slots__ = ["cause", "fencing_token", "heartbeat", "holder", "index", "participants", "position", "state", "term"]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    PARTICIPANTS_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    cause: Cause
    fencing_token: int
    heartbeat: bool
    holder: str
    index: int
    participants: int
    position: int
    state: JoinState
    term: int
    def __init__(self, state: _Optional[_Union[JoinState, str]] = ..., position: _Optional[int] = ..., participants: _Optional[int] = ..., fencing_token: _Optional[int] = ..., term: _Optional[int] = ..., index: _Optional[int] = ..., cause: _Optional[_Union[Cause, str]] = ..., heartbeat: bool = ..., holder: _Optional[str] = ...) -> None: ...

class KeepAliveRequest(_message.Message):
    __slots__ = ["leases", "sequence", "sessions", "steady"]
    LEASES_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    STEADY_FIELD_NUMBER: _ClassVar[int]
    leases: _containers.RepeatedCompositeFieldContainer[LeaseRenewal]
    sequence: int
    sessions: _containers.RepeatedCompositeFieldContainer[Session]
    steady: bool
    def __init__(self, sequence: _Optional[int] = ..., sessions: _Optional[_Iterable[_Union[Session, _Mapping]]] = ..., leases: _Optional[_Iterable[_Union[LeaseRenewal, _Mapping]]] = ..., steady: bool = ...) -> None: ...

class KeepAliveResponse(_message.Message):
    __slots__ = ["leases", "sequence", "sessions"]
    LEASES_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    leases: _containers.RepeatedCompositeFieldContainer[LeaseState]
    sequence: int
    sessions: _containers.RepeatedCompositeFieldContainer[SessionLife]
    def __init__(self, sequence: _Optional[int] = ..., sessions: _Optional[_Iterable[_Union[SessionLife, _Mapping]]] = ..., leases: _Optional[_Iterable[_Union[LeaseState, _Mapping]]] = ...) -> None: ...

class LatchName(_message.Message):
    __slots__ = ["name", "namespace"]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    namespace: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class LatchState(_message.Message):
    __slots__ = ["drains", "fencing_token", "holder", "holders", "modes", "participants", "pause", "priority_pause_ms", "session_ids", "shared", "slots", "term", "value"]
    DRAINS_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    MODES_FIELD_NUMBER: _ClassVar[int]
    PARTICIPANTS_FIELD_NUMBER: _ClassVar[int]
    PAUSE_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    SESSION_IDS_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    drains: _containers.RepeatedCompositeFieldContainer[DrainState]
    fencing_token: int
    holder: str
    holders: _containers.RepeatedCompositeFieldContainer[Holder]
    modes: _containers.RepeatedCompositeFieldContainer[ParticipantMode]
    participants: _containers.RepeatedScalarFieldContainer[str]
    pause: PauseState
    priority_pause_ms: int
    session_ids: _containers.RepeatedScalarFieldContainer[int]
    shared: bool
    slots: int
    term: int
    value: str
    def __init__(self, term: _Optional[int] = ..., holder: _Optional[str] = ..., participants: _Optional[_Iterable[str]] = ..., fencing_token: _Optional[int] = ..., value: _Optional[str] = ..., session_ids: _Optional[_Iterable[int]] = ..., slots: _Optional[int] = ..., holders: _Optional[_Iterable[_Union[Holder, _Mapping]]] = ..., shared: bool = ..., modes: _Optional[_Iterable[_Union[ParticipantMode, _Mapping]]] = ..., drains: _Optional[_Iterable[_Union[DrainState, _Mapping]]] = ..., priority_pause_ms: _Optional[int] = ..., pause: _Optional[_Union[PauseState, _Mapping]] = ...) -> None: ...

class LeaseRenewal(_message.Message):
    __slots__ = ["known_losses", "lease_id"]
    KNOWN_LOSSES_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    known_losses: int
    lease_id: int
    def __init__(self, lease_id: _Optional[int] = ..., known_losses: _Optional[int] = ...) -> None: ...

class LeaseState(_message.Message):
    __slots__ = ["drains", "index", "lease_id", "loss_count", "losses", "reset", "state", "valid_for_ms"]
    DRAINS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    LOSSES_FIELD_NUMBER: _ClassVar[int]
    LOSS_COUNT_FIELD_NUMBER: _ClassVar[int]
    RESET_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    VALID_FOR_MS_FIELD_NUMBER: _ClassVar[int]
    drains: _containers.RepeatedCompositeFieldContainer[DrainState]
    index: int
    lease_id: int
    loss_count: int
    losses: _containers.RepeatedCompositeFieldContainer[Loss]
    reset: bool
    state: SessionState
    valid_for_ms: int
    def __init__(self, lease_id: _Optional[int] = ..., state: _Optional[_Union[SessionState, str]] = ..., valid_for_ms: _Optional[int] = ..., loss_count: _Optional[int] = ..., losses: _Optional[_Iterable[_Union[Loss, _Mapping]]] = ..., reset: bool = ..., index: _Optional[int] = ..., drains: _Optional[_Iterable[_Union[DrainState, _Mapping]]] = ...) -> None: ...

class LeaveRequest(_message.Message):
    __slots__ = ["omit_state", "participant", "request_id", "session"]
    OMIT_STATE_FIELD_NUMBER: _ClassVar[int]
    PARTICIPANT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    omit_state: bool
    participant: str
    request_id: int
    session: Session
    def __init__(self, session: _Optional[_Union[Session, _Mapping]] = ..., participant: _Optional[str] = ..., request_id: _Optional[int] = ..., omit_state: bool = ...) -> None: ...

class LeaveResponse(_message.Message):
    __slots__ = ["index", "state"]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    index: int
    state: LatchState
    def __init__(self, state: _Optional[_Union[LatchState, _Mapping]] = ..., index: _Optional[int] = ...) -> None: ...

class Loss(_message.Message):
    __slots__ = ["cause", "fencing_token", "index", "request_id"]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    cause: Cause
    fencing_token: int
    index: int
    request_id: int
    def __init__(self, request_id: _Optional[int] = ..., fencing_token: _Optional[int] = ..., cause: _Optional[_Union[Cause, str]] = ..., index: _Optional[int] = ...) -> None: ...

class ObserveRequest(_message.Message):
    __slots__ = ["after_index", "after_token", "heartbeat_ms", "latch"]
    AFTER_INDEX_FIELD_NUMBER: _ClassVar[int]
    AFTER_TOKEN_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_MS_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    after_index: int
    after_token: int
    heartbeat_ms: int
    latch: LatchName
    def __init__(self, latch: _Optional[_Union[LatchName, _Mapping]] = ..., after_token: _Optional[int] = ..., after_index: _Optional[int] = ..., heartbeat_ms: _Optional[int] = ...) -> None: ...

class ObserveResponse(_message.Message):
    __slots__ = ["heartbeat", "index", "reset", "state", "terms"]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    RESET_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TERMS_FIELD_NUMBER: _ClassVar[int]
    heartbeat: bool
    index: int
    reset: bool
    state: LatchState
    terms: _containers.RepeatedCompositeFieldContainer[Term]
    def __init__(self, state: _Optional[_Union[LatchState, _Mapping]] = ..., index: _Optional[int] = ..., terms: _Optional[_Iterable[_Union[Term, _Mapping]]] = ..., reset: bool = ..., heartbeat: bool = ...) -> None: ...

class OpenSessionRequest(_message.Message):
    __slots__ = ["latch", "ttl_ms"]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    latch: LatchName
    ttl_ms: int
    def __init__(self, latch: _Optional[_Union[LatchName, _Mapping]] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class OpenSessionResponse(_message.Message):
    __slots__ = ["life", "session"]
    LIFE_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    life: SessionLife
    session: Session
    def __init__(self, session: _Optional[_Union[Session, _Mapping]] = ..., life: _Optional[_Union[SessionLife, _Mapping]] = ...) -> None: ...

class ParticipantMode(_message.Message):
    __slots__ = ["group_size", "hears_drain", "incomplete", "keeps_grant", "position", "preempts", "priority", "shared", "waits_for"]
    GROUP_SIZE_FIELD_NUMBER: _ClassVar[int]
    HEARS_DRAIN_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    KEEPS_GRANT_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    PREEMPTS_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    WAITS_FOR_FIELD_NUMBER: _ClassVar[int]
    group_size: int
    hears_drain: bool
    incomplete: bool
    keeps_grant: bool
    position: int
    preempts: bool
    priority: int
    shared: bool
    waits_for: LatchName
    def __init__(self, position: _Optional[int] = ..., shared: bool = ..., priority: _Optional[int] = ..., preempts: bool = ..., group_size: _Optional[int] = ..., hears_drain: bool = ..., keeps_grant: bool = ..., incomplete: bool = ..., waits_for: _Optional[_Union[LatchName, _Mapping]] = ...) -> None: ...

class PauseChange(_message.Message):
    __slots__ = ["by", "for_ms", "kind", "reason", "wall_time_ms"]
    BY_FIELD_NUMBER: _ClassVar[int]
    FOR_MS_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    WALL_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    by: str
    for_ms: int
    kind: str
    reason: str
    wall_time_ms: int
    def __init__(self, kind: _Optional[str] = ..., by: _Optional[str] = ..., wall_time_ms: _Optional[int] = ..., reason: _Optional[str] = ..., for_ms: _Optional[int] = ...) -> None: ...

class PauseState(_message.Message):
    __slots__ = ["by", "reason", "since_ms", "until_ms"]
    BY_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    by: str
    reason: str
    since_ms: int
    until_ms: int
    def __init__(self, by: _Optional[str] = ..., reason: _Optional[str] = ..., since_ms: _Optional[int] = ..., until_ms: _Optional[int] = ...) -> None: ...

class PollAcquireRequest(_message.Message):
    __slots__ = ["acquire", "poll_ms"]
    ACQUIRE_FIELD_NUMBER: _ClassVar[int]
    POLL_MS_FIELD_NUMBER: _ClassVar[int]
    acquire: AcquireRequest
    poll_ms: int
    def __init__(self, acquire: _Optional[_Union[AcquireRequest, _Mapping]] = ..., poll_ms: _Optional[int] = ...) -> None: ...

class PollLatchRequest(_message.Message):
    __slots__ = ["latch", "poll_ms", "version"]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    POLL_MS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    latch: LatchName
    poll_ms: int
    version: str
    def __init__(self, latch: _Optional[_Union[LatchName, _Mapping]] = ..., version: _Optional[str] = ..., poll_ms: _Optional[int] = ...) -> None: ...

class PollLatchResponse(_message.Message):
    __slots__ = ["changed", "index", "state", "version"]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    changed: bool
    index: int
    state: LatchState
    version: str
    def __init__(self, changed: bool = ..., version: _Optional[str] = ..., state: _Optional[_Union[LatchState, _Mapping]] = ..., index: _Optional[int] = ...) -> None: ...

class PollLeaseRequest(_message.Message):
    __slots__ = ["lease_id", "poll_ms", "version"]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    POLL_MS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    lease_id: int
    poll_ms: int
    version: str
    def __init__(self, lease_id: _Optional[int] = ..., version: _Optional[str] = ..., poll_ms: _Optional[int] = ...) -> None: ...

class PollLeaseResponse(_message.Message):
    __slots__ = ["changed", "version"]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    changed: bool
    version: str
    def __init__(self, changed: bool = ..., version: _Optional[str] = ...) -> None: ...

class PublishRequest(_message.Message):
    __slots__ = ["fencing_token", "latch", "lease_id", "request_id", "session", "slot", "value"]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    fencing_token: int
    latch: LatchName
    lease_id: int
    request_id: int
    session: Session
    slot: int
    value: str
    def __init__(self, session: _Optional[_Union[Session, _Mapping]] = ..., fencing_token: _Optional[int] = ..., value: _Optional[str] = ..., request_id: _Optional[int] = ..., lease_id: _Optional[int] = ..., latch: _Optional[_Union[LatchName, _Mapping]] = ..., slot: _Optional[int] = ...) -> None: ...

class PublishResponse(_message.Message):
    __slots__ = ["index"]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    index: int
    def __init__(self, index: _Optional[int] = ...) -> None: ...

class ReleaseRequest(_message.Message):
    __slots__ = ["abandoned", "exit_status", "lease_id", "request_id"]
    ABANDONED_FIELD_NUMBER: _ClassVar[int]
    EXIT_STATUS_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    abandoned: bool
    exit_status: int
    lease_id: int
    request_id: int
    def __init__(self, lease_id: _Optional[int] = ..., request_id: _Optional[int] = ..., exit_status: _Optional[int] = ..., abandoned: bool = ...) -> None: ...

class ReleaseResponse(_message.Message):
    __slots__ = ["index"]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    index: int
    def __init__(self, index: _Optional[int] = ...) -> None: ...

class RenewRequest(_message.Message):
    __slots__ = ["grants", "lease_id"]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    grants: _containers.RepeatedCompositeFieldContainer[GrantClaim]
    lease_id: int
    def __init__(self, lease_id: _Optional[int] = ..., grants: _Optional[_Iterable[_Union[GrantClaim, _Mapping]]] = ...) -> None: ...

class RenewResponse(_message.Message):
    __slots__ = ["grants", "identity", "valid_for_ms"]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    VALID_FOR_MS_FIELD_NUMBER: _ClassVar[int]
    grants: _containers.RepeatedCompositeFieldContainer[GrantVerdict]
    identity: str
    valid_for_ms: int
    def __init__(self, valid_for_ms: _Optional[int] = ..., grants: _Optional[_Iterable[_Union[GrantVerdict, _Mapping]]] = ..., identity: _Optional[str] = ...) -> None: ...

class RevokeLeaseRequest(_message.Message):
    __slots__ = ["crash_ticket", "lease_id"]
    CRASH_TICKET_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    crash_ticket: str
    lease_id: int
    def __init__(self, lease_id: _Optional[int] = ..., crash_ticket: _Optional[str] = ...) -> None: ...

class RevokeLeaseResponse(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class Session(_message.Message):
    __slots__ = ["id", "latch"]
    ID_FIELD_NUMBER: _ClassVar[int]
    LATCH_FIELD_NUMBER: _ClassVar[int]
    id: int
    latch: LatchName
    def __init__(self, latch: _Optional[_Union[LatchName, _Mapping]] = ..., id: _Optional[int] = ...) -> None: ...

class SessionLife(_message.Message):
    __slots__ = ["cause", "denied", "fencing_token", "index", "session_id", "state", "term", "valid_for_ms"]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    DENIED_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    VALID_FOR_MS_FIELD_NUMBER: _ClassVar[int]
    cause: Cause
    denied: bool
    fencing_token: int
    index: int
    session_id: int
    state: SessionState
    term: int
    valid_for_ms: int
    def __init__(self, session_id: _Optional[int] = ..., state: _Optional[_Union[SessionState, str]] = ..., valid_for_ms: _Optional[int] = ..., fencing_token: _Optional[int] = ..., term: _Optional[int] = ..., index: _Optional[int] = ..., cause: _Optional[_Union[Cause, str]] = ..., denied: bool = ...) -> None: ...

class Term(_message.Message):
    __slots__ = ["abandoned", "began", "chain", "crashed", "drain_end", "drains", "ended", "ended_by", "exit_status", "fencing_token", "gap_ms", "holder", "incomplete", "overlap_bound_ms", "preempted", "session_id", "shared", "slot", "term"]
    ABANDONED_FIELD_NUMBER: _ClassVar[int]
    BEGAN_FIELD_NUMBER: _ClassVar[int]
    CHAIN_FIELD_NUMBER: _ClassVar[int]
    CRASHED_FIELD_NUMBER: _ClassVar[int]
    DRAINS_FIELD_NUMBER: _ClassVar[int]
    DRAIN_END_FIELD_NUMBER: _ClassVar[int]
    ENDED_BY_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    EXIT_STATUS_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    GAP_MS_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    OVERLAP_BOUND_MS_FIELD_NUMBER: _ClassVar[int]
    PREEMPTED_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    abandoned: bool
    began: TermEdge
    chain: int
    crashed: bool
    drain_end: DrainEnd
    drains: _containers.RepeatedCompositeFieldContainer[DrainRecord]
    ended: TermEdge
    ended_by: str
    exit_status: int
    fencing_token: int
    gap_ms: int
    holder: str
    incomplete: bool
    overlap_bound_ms: int
    preempted: bool
    session_id: int
    shared: bool
    slot: int
    term: int
    def __init__(self, term: _Optional[int] = ..., fencing_token: _Optional[int] = ..., holder: _Optional[str] = ..., session_id: _Optional[int] = ..., began: _Optional[_Union[TermEdge, _Mapping]] = ..., ended: _Optional[_Union[TermEdge, _Mapping]] = ..., gap_ms: _Optional[int] = ..., overlap_bound_ms: _Optional[int] = ..., chain: _Optional[int] = ..., ended_by: _Optional[str] = ..., slot: _Optional[int] = ..., exit_status: _Optional[int] = ..., shared: bool = ..., drain_end: _Optional[_Union[DrainEnd, str]] = ..., preempted: bool = ..., drains: _Optional[_Iterable[_Union[DrainRecord, _Mapping]]] = ..., incomplete: bool = ..., abandoned: bool = ..., crashed: bool = ...) -> None: ...

class TermEdge(_message.Message):
    __slots__ = ["cause", "index", "log_time_ms", "raft_term", "wall_time_ms"]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LOG_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    RAFT_TERM_FIELD_NUMBER: _ClassVar[int]
    WALL_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    cause: Cause
    index: int
    log_time_ms: int
    raft_term: int
    wall_time_ms: int
    def __init__(self, cause: _Optional[_Union[Cause, str]] = ..., index: _Optional[int] = ..., raft_term: _Optional[int] = ..., log_time_ms: _Optional[int] = ..., wall_time_ms: _Optional[int] = ...) -> None: ...

class WatchLeaseRequest(_message.Message):
    __slots__ = ["known_losses", "lease_id"]
    KNOWN_LOSSES_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    known_losses: int
    lease_id: int
    def __init__(self, lease_id: _Optional[int] = ..., known_losses: _Optional[int] = ...) -> None: ...

class SessionState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class DrainKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class AcquireState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class GrantState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class JoinState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class Deletion(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class DrainEnd(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class Cause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class TokenVerdict(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []
