package fleet

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/store"
)

// callKind is the first byte of each call between hosts. The numbers are part of the protocol.
type callKind byte

// These have a shardCall, and are answered with a store.Reply. The number of their group is unique among fleets.
const (
	callCommand  callKind = 1
	callQuery    callKind = 2
	callIsFilled callKind = 3 // Done if a restore has filled the shard
)

// These have the number of the caller's fleet in eight bytes, and then their argument in msgpack.
const (
	callPing     callKind = 16
	callReport   callKind = 17
	callMove     callKind = 18
	callDelete   callKind = 19
	callMembers  callKind = 20
	callStatus   callKind = 21
	callDownload callKind = 22
)

type nothing struct{}

// serve is raft.HostConfig.Serve.
func (f *Fleet) serve(ctx context.Context, from raft.NodeID, request []byte) ([]byte, error) {
	if len(request) < 9 {
		return nil, fmt.Errorf("%w: a call of %d bytes", raft.ErrInvalidMessage, len(request))
	}
	kind, fleet, argument := callKind(request[0]), binary.BigEndian.Uint64(request[1:]), request[9:]
	if kind <= callIsFilled {
		c, err := decodeShardCall(request)
		if err != nil {
			return nil, err
		}
		reply := store.Reply{Code: store.Unavailable, Text: "the host is starting"}
		if f.isServing.Load() {
			reply = f.serveShard(ctx, c)
		}
		return reply.AppendTo(make([]byte, 0, 16+len(reply.Text)+len(reply.Data))), nil
	}
	if state, _ := f.catalog.State(); fleet != 0 && state.Fleet != 0 && fleet != state.Fleet {
		return nil, fmt.Errorf("%s belongs to another fleet than %s, with the same name", f.config.Host.ID, from)
	}
	if !f.isServing.Load() || !f.enter() {
		return nil, errors.New("it is starting or stopping")
	}
	defer f.work.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(f.ctx, cancel)()
	switch kind {
	case callPing:
		return encode(nothing{})
	case callReport:
		return answer(ctx, argument, f.serveReport)
	case callMove:
		return answer(ctx, argument, f.serveMove)
	case callDelete:
		return answer(ctx, argument, f.serveDeletion)
	case callMembers:
		return answer(ctx, argument, f.serveMembers)
	case callStatus:
		return answer(ctx, argument, f.serveStatus)
	case callDownload:
		return answer(ctx, argument, f.serveDownload)
	default:
		return nil, fmt.Errorf("%w: call %d is from a later release", raft.ErrUnsupported, kind)
	}
}

func answer[Argument, Result any](ctx context.Context, encoded []byte, serve func(context.Context, Argument) (Result, error)) ([]byte, error) {
	argument, err := decode[Argument](encoded)
	if err != nil {
		return nil, err
	}
	result, err := serve(ctx, argument)
	if err != nil {
		return nil, err
	}
	return encode(result)
}

// ask calls a host, which may be this one, and waits for at most a number of election timeouts.
func ask[Result, Argument any](ctx context.Context, f *Fleet, host raft.NodeID, timeouts float64, kind callKind, argument Argument) (result Result, err error) {
	ctx, cancel := context.WithTimeout(ctx, f.timeouts(timeouts))
	defer cancel()
	state, _ := f.catalog.State()
	encoded, err := encode(argument)
	if err == nil {
		encoded, err = f.host.Call(ctx, host, append(binary.BigEndian.AppendUint64([]byte{byte(kind)}, state.Fleet), encoded...))
	}
	if remote, ok := errors.AsType[*raft.RemoteError](err); ok {
		return result, errors.New(remote.Message)
	} else if unanswered, ok := errors.AsType[*raft.OutcomeUnknownError](err); ok {
		return result, fmt.Errorf("%s does not answer: %w", host, unanswered.Cause)
	} else if err != nil {
		return result, err
	}
	return decode[Result](encoded)
}

// ping soon shows whether a host answers.
func (f *Fleet) ping(ctx context.Context, host raft.NodeID) error {
	_, err := ask[nothing](ctx, f, host, 3, callPing, nothing{})
	return err
}

// encode goes by the names of JSON, which the types of package raft keep from release to release.
func encode[T any](value T) ([]byte, error) {
	var b bytes.Buffer
	encoder := msgpack.NewEncoder(&b)
	encoder.SetCustomStructTag("json")
	encoder.SetOmitEmpty(true)
	err := encoder.Encode(value)
	return b.Bytes(), err
}

func decode[T any](b []byte) (value T, err error) {
	decoder := msgpack.NewDecoder(bytes.NewReader(b))
	decoder.SetCustomStructTag("json")
	err = decoder.Decode(&value)
	return value, err
}
