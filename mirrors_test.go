package raft

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
)

func TestConversionsKeepEveryField(t *testing.T) {
	checkConversion(t, publicMember)
	checkConversion(t, Member.internalCopy)
	checkConversion(t, MemberChange.internalCopy)
	checkConversion(t, publicJoinRequest)
	checkConversion(t, publicStatus)
	checkConversion(t, Status.internal)
	checkConversion(t, publicTransfer)
	checkConversion(t, publicBackup)
	checkConversion(t, GroupBackup.internal)
	checkConversion(t, publicHostSurvivor)
	checkConversion(t, HostSurvivor.internal)
	checkConversion(t, publicPlan)
}

// checkConversion converts a zero value, a value with empty slices, and a value in which all fields differ. Go's conversion
// ignores tags, so the encodings are compared too.
func checkConversion[From, To any](t *testing.T, convert func(From) To) {
	t.Run(reflect.TypeFor[func(From) To]().String(), func(t *testing.T) {
		require.Equal(t, shapeOf(reflect.TypeFor[From]()), shapeOf(reflect.TypeFor[To]()))
		values := []From{*new(From), filled[From](filler{length: 0})}
		for bit := range 6 { // any two flags differ in one of these
			values = append(values, filled[From](filler{length: 2, bit: bit}))
		}
		for _, from := range values {
			for _, encode := range []func(any) ([]byte, error){json.Marshal, msgpack.Marshal} {
				want, err := encode(from)
				require.NoError(t, err)
				got, err := encode(convert(from))
				require.NoError(t, err)
				require.Equal(t, string(want), string(got))
			}
		}
	})
}

// shapeOf describes a type by its fields and their tags, without the names of structs.
func shapeOf(t reflect.Type) string {
	switch {
	case t.Kind() == reflect.Pointer, t.Kind() == reflect.Slice:
		return t.Kind().String() + " of " + shapeOf(t.Elem())
	case t.Kind() != reflect.Struct, t == reflect.TypeFor[time.Time]():
		return t.String()
	}
	shape := "{\n"
	for field := range t.Fields() {
		shape += fmt.Sprintln(field.Name, field.Anonymous, field.Tag, shapeOf(field.Type))
	}
	return shape + "}"
}

// filler gives each part of a value another number. A flag is one bit of the count of flags.
type filler struct {
	length, bit    int // length is that of each slice
	numbers, flags int
}

func filled[T any](f filler) (value T) {
	f.fill(reflect.ValueOf(&value).Elem())
	return value
}

func (f *filler) fill(v reflect.Value) {
	f.numbers++
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(int64(f.numbers), 0).UTC()))
	case v.CanInt():
		v.SetInt(int64(f.numbers))
	case v.CanUint():
		v.SetUint(uint64(f.numbers))
	case v.Kind() == reflect.String:
		v.SetString(fmt.Sprint(f.numbers))
	case v.Kind() == reflect.Bool:
		f.flags++
		v.SetBool(f.flags>>f.bit&1 == 1)
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		f.fill(v.Elem())
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			f.fill(field)
		}
	default:
		if v.Kind() == reflect.Slice {
			v.Set(reflect.MakeSlice(v.Type(), f.length, f.length))
		}
		for i := range v.Len() {
			f.fill(v.Index(i))
		}
	}
}

func TestChangeSharesNoMemoryWithItsCaller(t *testing.T) {
	change := MemberChange{Member: Member{Metadata: []byte("a")}}
	copied := change.internalCopy()
	change.Member.Metadata[0] = 'b'
	require.Equal(t, "a", string(copied.Member.Metadata))
}

func TestSurvivorsKeepTheirMethods(t *testing.T) {
	inner := recovery.ReplicaSurvivor{Group: 7, Survivor: recovery.Survivor{ID: "a", Members: []proto.Member{{ID: "a", Role: Voter}}, Diverged: true}}
	replica := publicReplicaSurvivor(inner)
	require.Equal(t, inner.String(), fmt.Sprint(replica))

	data, err := json.Marshal(replica)
	require.NoError(t, err)
	read := ReplicaSurvivor{Problem: "not in the JSON"}
	require.NoError(t, json.Unmarshal(data, &read))
	replica.Problem = "not in the JSON"
	require.Equal(t, replica, read)
	require.ErrorIs(t, json.Unmarshal([]byte(`{"group":7}`), new(ReplicaSurvivor)), ErrInvalidChange)
}
