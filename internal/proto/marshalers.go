package raft

import (
	"github.com/vmihailenco/msgpack/v5"
)

// Every message has the same three methods for the encoders that a user's transport may use.

// MarshalBinary returns the encoded message, see AppendBinary.
func (m VoteRequest) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// EncodeMsgpack writes the bytes of AppendBinary, one MessagePack value.
func (m VoteRequest) EncodeMsgpack(e *msgpack.Encoder) error { return encodeMsgpack(e, m) }

// DecodeMsgpack reads what EncodeMsgpack wrote, and copies the bytes.
func (m *VoteRequest) DecodeMsgpack(d *msgpack.Decoder) error { return decodeMsgpack(d, m) }

// MarshalBinary returns the encoded message, see AppendBinary.
func (m VoteResponse) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// EncodeMsgpack writes the bytes of AppendBinary, one MessagePack value.
func (m VoteResponse) EncodeMsgpack(e *msgpack.Encoder) error { return encodeMsgpack(e, m) }

// DecodeMsgpack reads what EncodeMsgpack wrote, and copies the bytes.
func (m *VoteResponse) DecodeMsgpack(d *msgpack.Decoder) error { return decodeMsgpack(d, m) }

// MarshalBinary returns the encoded message, see AppendBinary.
func (m Heartbeat) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// EncodeMsgpack writes the bytes of AppendBinary, one MessagePack value.
func (m Heartbeat) EncodeMsgpack(e *msgpack.Encoder) error { return encodeMsgpack(e, m) }

// DecodeMsgpack reads what EncodeMsgpack wrote, and copies the bytes.
func (m *Heartbeat) DecodeMsgpack(d *msgpack.Decoder) error { return decodeMsgpack(d, m) }

// MarshalBinary returns the encoded message, see AppendBinary.
func (m HeartbeatResponse) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// EncodeMsgpack writes the bytes of AppendBinary, one MessagePack value.
func (m HeartbeatResponse) EncodeMsgpack(e *msgpack.Encoder) error { return encodeMsgpack(e, m) }

// DecodeMsgpack reads what EncodeMsgpack wrote, and copies the bytes.
func (m *HeartbeatResponse) DecodeMsgpack(d *msgpack.Decoder) error { return decodeMsgpack(d, m) }

// MarshalBinary returns the encoded message, see AppendBinary.
func (m AppendEntries) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// EncodeMsgpack writes the bytes of AppendBinary, one MessagePack value.
func (m AppendEntries) EncodeMsgpack(e *msgpack.Encoder) error { return encodeMsgpack(e, m) }

// DecodeMsgpack reads what EncodeMsgpack wrote, and copies the bytes.
func (m *AppendEntries) DecodeMsgpack(d *msgpack.Decoder) error { return decodeMsgpack(d, m) }

// MarshalBinary returns the encoded message, see AppendBinary.
func (m AppendResponse) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// EncodeMsgpack writes the bytes of AppendBinary, one MessagePack value.
func (m AppendResponse) EncodeMsgpack(e *msgpack.Encoder) error { return encodeMsgpack(e, m) }

// DecodeMsgpack reads what EncodeMsgpack wrote, and copies the bytes.
func (m *AppendResponse) DecodeMsgpack(d *msgpack.Decoder) error { return decodeMsgpack(d, m) }

// MarshalBinary returns the encoded message, see AppendBinary.
func (m InstallSnapshot) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// EncodeMsgpack writes the bytes of AppendBinary, one MessagePack value.
func (m InstallSnapshot) EncodeMsgpack(e *msgpack.Encoder) error { return encodeMsgpack(e, m) }

// DecodeMsgpack reads what EncodeMsgpack wrote, and copies the bytes.
func (m *InstallSnapshot) DecodeMsgpack(d *msgpack.Decoder) error { return decodeMsgpack(d, m) }

// MarshalBinary returns the encoded message, see AppendBinary.
func (m SnapshotResponse) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// EncodeMsgpack writes the bytes of AppendBinary, one MessagePack value.
func (m SnapshotResponse) EncodeMsgpack(e *msgpack.Encoder) error { return encodeMsgpack(e, m) }

// DecodeMsgpack reads what EncodeMsgpack wrote, and copies the bytes.
func (m *SnapshotResponse) DecodeMsgpack(d *msgpack.Decoder) error { return decodeMsgpack(d, m) }

// MarshalBinary returns the encoded message, see AppendBinary.
func (m TimeoutNow) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// EncodeMsgpack writes the bytes of AppendBinary, one MessagePack value.
func (m TimeoutNow) EncodeMsgpack(e *msgpack.Encoder) error { return encodeMsgpack(e, m) }

// DecodeMsgpack reads what EncodeMsgpack wrote, and copies the bytes.
func (m *TimeoutNow) DecodeMsgpack(d *msgpack.Decoder) error { return decodeMsgpack(d, m) }

// MarshalBinary returns the encoded message, see AppendBinary.
func (m TimeoutNowResponse) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// EncodeMsgpack writes the bytes of AppendBinary, one MessagePack value.
func (m TimeoutNowResponse) EncodeMsgpack(e *msgpack.Encoder) error { return encodeMsgpack(e, m) }

// DecodeMsgpack reads what EncodeMsgpack wrote, and copies the bytes.
func (m *TimeoutNowResponse) DecodeMsgpack(d *msgpack.Decoder) error { return decodeMsgpack(d, m) }

// MarshalBinary returns the encoded message, see AppendBinary.
func (m ForwardRequest) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// EncodeMsgpack writes the bytes of AppendBinary, one MessagePack value.
func (m ForwardRequest) EncodeMsgpack(e *msgpack.Encoder) error { return encodeMsgpack(e, m) }

// DecodeMsgpack reads what EncodeMsgpack wrote, and copies the bytes.
func (m *ForwardRequest) DecodeMsgpack(d *msgpack.Decoder) error { return decodeMsgpack(d, m) }

// MarshalBinary returns the encoded message, see AppendBinary.
func (m ForwardResponse) MarshalBinary() ([]byte, error) { return m.AppendBinary(nil) }

// EncodeMsgpack writes the bytes of AppendBinary, one MessagePack value.
func (m ForwardResponse) EncodeMsgpack(e *msgpack.Encoder) error { return encodeMsgpack(e, m) }

// DecodeMsgpack reads what EncodeMsgpack wrote, and copies the bytes.
func (m *ForwardResponse) DecodeMsgpack(d *msgpack.Decoder) error { return decodeMsgpack(d, m) }
