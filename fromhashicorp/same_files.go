package fromhashicorp

import (
	"fmt"
	"os"
	"reflect"
)

// original is a file or directory that a source was copied from.
type original struct {
	name string
	info os.FileInfo
}

// remember records an original. It stays open, so that no later file gets its identity.
func (c *copied) remember(name string) error {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	c.stores = append(c.stores, file)
	info, err := file.Stat()
	c.source.originals = append(c.source.originals, original{name, info})
	return err
}

// checkDistinct returns an error if two sources have the data of one server, which would count twice. Equal bytes
// prove nothing, because two followers can write the same.
func checkDistinct(a, b Source) error {
	if a.ID == b.ID {
		return fmt.Errorf("two sources have the id %s", a.ID)
	}
	for _, x := range a.originals {
		for _, y := range b.originals {
			if os.SameFile(x.info, y.info) && x.info.ModTime().Equal(y.info.ModTime()) {
				return fmt.Errorf("sources %s and %s have the same files: %s is %s", a.ID, b.ID, x.name, y.name)
			}
		}
	}
	if reflect.ValueOf(a.Log).Comparable() && a.Log == b.Log {
		return fmt.Errorf("sources %s and %s have the same Log", a.ID, b.ID)
	}
	return nil
}
