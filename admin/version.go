package admin

import (
	"cmp"
	"reflect"
	"runtime/debug"
	"slices"
	"sync"

	"github.com/raft/raft"
)

// libraryVersion is the version of this module that the go command recorded in the program.
var libraryVersion = sync.OnceValue(func() string {
	build, _ := debug.ReadBuildInfo()
	return moduleVersion(cmp.Or(build, &debug.BuildInfo{}), reflect.TypeFor[raft.Status]().PkgPath())
})

func moduleVersion(build *debug.BuildInfo, path string) string {
	for _, module := range append(slices.Clip(build.Deps), &build.Main) {
		if module.Path == path {
			return cmp.Or(cmp.Or(module.Replace, module).Version, "(devel)")
		}
	}
	return "unknown"
}
