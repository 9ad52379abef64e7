package conventions_test

import (
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// mayImport says which packages of this module each package may import, by the last element of their paths.
// docs/internals/design.md has the picture. Tests may import anything.
var mayImport = map[string]string{
	"raft":      "host replica procedure recovery store proto faultnet guard logging meter rpc session vfs wal transport memnet engine overview hooks finding errcode",
	"engine":    "logging workpool guard host overview procedure proto recovery replica store scrub vfs wal transport rpc",
	"transport": "guard proto rpc sockets wire",
	"memnet":    "proto transport faultnet",
	"overview":  "host proto reach replica store scrub finding",
	"host":      "reach route replica pulse store proto budget meter vfs wal wire finding",
	"hooks":     "proto",
	"errcode":   "proto",
	"reach":     "proto",
	"route":     "proto",
	"pulse":     "proto",
	"stepped":   "replica procedure core store proto vfs wal driver hooks",
	"replica":   "procedure core store proto backup budget guard meter prefetch quarantine route session snapshot vfs wal wire driver finding",
	"recovery":  "host core store proto backup quarantine snapshot vfs wal crc32c finding",
	"procedure": "core proto driver fitness",
	"driver":    "core raftlog prefetch proto fitness finding",
	"part":      "core fitness proto reach",
	"fitness":   "proto",
	"addresses": "part proto",
	"core":      "proto prefetch quorum wire raftlog",
	"raftlog":   "proto crc32c",
	"store":     "proto backup guard snapshot vfs wal wire",
	"proto":     "crc32c guard quorum session wire finding",

	// These know bytes and integers, and nothing of Raft.
	"backup":     "crc32c vfs",
	"logging":    "guard",
	"meter":      "prefetch",
	"quarantine": "crc32c snapshot vfs wal",
	"rpc":        "crc32c guard sockets wire",
	"scrub":      "vfs",
	"session":    "wire",
	"sim":        "pagestyle",
	"snapshot":   "crc32c vfs",
	"wal":        "crc32c vfs",
	"wire":       "crc32c",

	// These are built on the public package.
	"admin":      "raft backup health hooks pagestyle recovery finding errcode textfile",
	"raftctl":    "raft admin backup health placement proto recovery textfile finding errcode suggestion",
	"placement":  "raft finding health recovery",
	"health":     "raft proto quorum finding hooks suggestion",
	"suggestion": "",
	"rafttest":   "raft stepped hooks proto sim vfs testenv",
	"mutants":    "testenv",
	"fixture":    "raft core proto store wal vfs testenv",
	"testhosts":  "raft vfs",
}

// usersOfParts may also import the parts of the driver, for their events and results.
var usersOfParts = []string{"driver", "procedure", "replica", "host", "overview", "stepped", "budget"}

func shortName(dir string) string {
	return path.Base(path.Join(modulePath, dir))
}

// Imports point one way, and the table allows none that is not needed. Examples import only public packages.
func TestImportsFollowTheTable(t *testing.T) {
	found := map[string][]string{}
	walk(t, ".", false, func(name string) {
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return
		}
		from := shortName(path.Dir(name))
		for _, imported := range parseFile(t, name).imports() {
			dir, isOurs := strings.CutPrefix(imported, modulePath)
			switch to := shortName(dir); {
			case !isOurs, isPart(path.Dir(name)): // see TestNoPartKnowsAnother
			case (isPart(dir[min(1, len(dir)):]) || to == "part") && slices.Contains(usersOfParts, from):
			case strings.HasPrefix(name, "examples/"):
				assert.NotContains(t, dir, "/internal/", name)
			default:
				assert.True(t, slices.Contains(strings.Fields(mayImport[from]), to), "%s may not import %s", name, to)
				found[from] = append(found[from], to)
			}
		}
	})
	for from, allowed := range mayImport {
		assert.Subset(t, found[from], strings.Fields(allowed), "%s needs fewer imports", from)
	}
}

// Users may combine a public nested module with a later version of this one, whose internal packages differ.
// They copy an example into their own module.
func TestPublicModuleImportsNothingInternal(t *testing.T) {
	for _, s := range sources(t, "fromhashicorp", "fleet", "examples/ledger") {
		for _, imported := range s.imports() {
			assert.NotContains(t, imported, modulePath+"/internal/", s.name)
		}
	}
}

// A program that uses only package raft does not grow by what the tools need.
func TestLibraryLinksNothingOfTheTools(t *testing.T) {
	for dirs, i := []string{"."}, 0; i < len(dirs); i++ {
		for _, s := range sources(t, dirs[i]) {
			for _, imported := range s.imports() {
				assert.NotRegexp(t, `^(golang.org/x/text|net/http)\b`, imported, s.name)
				if dir, isOurs := strings.CutPrefix(imported, modulePath+"/"); isOurs && !slices.Contains(dirs, dir) {
					dirs = append(dirs, dir)
				}
			}
		}
	}
}
