"""`h2`, adapted to many calls with the same headers."""

from typing import Any

import h2.config
import h2.connection
import hpack
from hyperframe.frame import DataFrame, HeadersFrame

_CONFIGURATION = h2.config.H2Configuration(
    validate_outbound_headers=False,
    normalize_outbound_headers=False,
    validate_inbound_headers=False,
    normalize_inbound_headers=False,
)
# A peer could send ever new blocks.
_MOST_BLOCKS = 64


def _is_indexed(block: bytes) -> bool:
    """Whether a block only names entries of the header table, so that it leaves the table as it is."""
    return bool(block) and min(block) > 0x80 and max(block) < 0xFF


class _Encoder(hpack.Encoder):
    """The same headers give the same block until the table changes."""

    def __init__(self) -> None:
        super().__init__()
        self._known: dict[tuple[Any, ...], bytes] = {}
        #: The headers that follow those which h2 passes.
        self.rest: tuple[Any, ...] = ()

    def encode(self, headers: Any, huffman: bool = True) -> bytes:
        key = (*headers, *self.rest)
        if not self.header_table.resized and (block := self._known.get(key)):
            return block
        block = super().encode(key, huffman)
        if _is_indexed(block):
            self._known[key] = block
        else:
            self._known.clear()
        return block


class _Decoder(hpack.Decoder):
    """The same block gives the same headers until the table changes."""

    def __init__(self, limit: int) -> None:
        super().__init__(limit)
        self._known: dict[bytes, Any] = {}

    def decode(self, data: bytes, raw: bool = False) -> Any:
        block = bytes(data)
        if headers := self._known.get(block):
            return headers
        headers = super().decode(block, raw)
        if _is_indexed(block) and len(self._known) < _MOST_BLOCKS:
            self._known[block] = headers
        else:
            self._known.clear()
        return headers


class Http2(h2.connection.H2Connection):
    def __init__(self) -> None:
        super().__init__(_CONFIGURATION)
        self.encoder: _Encoder = _Encoder()
        self.decoder = _Decoder(self.DEFAULT_MAX_HEADER_LIST_SIZE)
        self._sweep_at = 0

    def begin_request(self, stream: int, headers: tuple[tuple[bytes, bytes], ...]) -> None:
        """h2 would go through all headers four times. It needs only the first, which is the method."""
        self.encoder.rest = headers[1:]
        self.send_headers(stream, headers[:1])

    @property
    def open_outbound_streams(self) -> int:
        """h2 visits all streams for each new one, to count the open ones and to drop the closed ones.

        The caller keeps the limit, so a visit now and then is enough.
        """
        if len(self.streams) > self._sweep_at:
            self._sweep_at = 2 * super().open_outbound_streams + 16
        return 0

    def _receive_frame(self, frame: Any) -> list[Any]:
        """h2 formats each frame for a log that is off. The rest of its method deals with closed streams."""
        kind, stream = type(frame), self.streams.get(frame.stream_id)
        if kind not in (HeadersFrame, DataFrame) or not stream or stream.closed:
            return super()._receive_frame(frame)
        frames, events = self._frame_dispatch_table[kind](frame)
        self._prepare_for_sending(frames)
        return list(events)

    def _receive_goaway_frame(self, frame: Any) -> tuple[list[Any], list[Any]]:
        """h2 would take no frame after a GOAWAY, but a proxy still finishes the calls that it has begun."""
        return [], [frame]
