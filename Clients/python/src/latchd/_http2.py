"""`h2`, adapted to many calls with the same headers."""

import struct
from typing import Any

import h2.config
import h2.connection
import hpack
from hyperframe.frame import GoAwayFrame

_CONFIGURATION = h2.config.H2Configuration(
    validate_outbound_headers=False,
    normalize_outbound_headers=False,
    validate_inbound_headers=False,
    normalize_inbound_headers=False,
)
# A peer could send ever new blocks.
_MOST_BLOCKS = 64
_FRAME_HEAD = 9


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
        #: The beginning of a frame.
        self._unread = b""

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

    def events_of(self, data: bytes) -> list[Any]:
        """Keeps each GOAWAY from h2, which would take no frame after it. A proxy still finishes its open calls."""
        data, begin, at = self._unread + data, 0, 0
        events: list[Any] = []
        while (body := at + _FRAME_HEAD) <= len(data):
            size = int.from_bytes(data[at : at + 3])
            if size > self.max_inbound_frame_size:
                raise ValueError(f"a frame has {size} bytes")
            if body + size > len(data):
                break
            if data[at + 3] == GoAwayFrame.type and size >= 8:
                last, code = struct.unpack_from("!LL", data, body)
                events += [*self.receive_data(data[begin:at]), GoAwayFrame(0, last & 0x7FFF_FFFF, code)]
                begin = body + size
            at = body + size
        self._unread = data[at:]
        return events + self.receive_data(data[begin:at])
