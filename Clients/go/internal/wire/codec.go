// Package wire encodes the messages of all calls.
package wire

import "google.golang.org/protobuf/proto"

// Codec is needed where gRPC has the first generation of Protobuf, as in Debian 12.
type Codec struct{}

func (Codec) Name() string                        { return "proto" }
func (Codec) Marshal(message any) ([]byte, error) { return proto.Marshal(message.(proto.Message)) }
func (Codec) Unmarshal(bytes []byte, message any) error {
	return proto.Unmarshal(bytes, message.(proto.Message))
}
