package snapshot

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

func BenchmarkSnapshot(b *testing.B) {
	const size = 64 << 20
	block := noise(1, 1<<20)
	base := filepath.ToSlash(b.TempDir())
	here, err := openClean(vfs.OS(), base+"/here", Options{})
	require.NoError(b, err)
	there, err := openClean(vfs.OS(), base+"/there", Options{})
	require.NoError(b, err)
	index := uint64(0)
	write := func() {
		index++
		w, err := here.Create(at(index), nil)
		require.NoError(b, err)
		for range size / len(block) {
			_, err = w.Write(block)
			require.NoError(b, err)
		}
		_, err = w.Commit()
		require.NoError(b, err)
	}
	write()
	for name, work := range map[string]func(){
		"take":   write,
		"verify": func() { require.NoError(b, here.Verify(b.Context(), at(index))) },
		"pass": func() {
			b.StopTimer()
			write()
			b.StartTimer()
			transfer(b, here, there, at(index))
		},
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(size)
			b.ReportAllocs()
			for b.Loop() {
				work()
			}
		})
	}
}
