// Package inside lets tests copy private state, and find parts of it by their types. It knows no field by its name, so a
// field that is new or has moved needs no change in any test.
package inside

import (
	"fmt"
	"reflect"
	"slices"
	"sync"
)

// unlocked returns a variable in a form that may be read and set, also if it is private.
func unlocked(v reflect.Value) reflect.Value {
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
}

// Copier makes deep copies. They share functions, what interfaces hold, and values of the types for which IsShared holds.
type Copier struct {
	IsShared func(reflect.Type) bool

	fields sync.Map // the results of fieldsToCopy
}

// fieldsToCopy returns the numbers of the fields of a struct that refer to something which is not shared.
func (c *Copier) fieldsToCopy(t reflect.Type) (numbers []int) {
	if known, ok := c.fields.Load(t); ok {
		return known.([]int)
	}
	for i := range t.NumField() {
		if !c.IsShared(t) && c.mustCopy(t.Field(i).Type) {
			numbers = append(numbers, i)
		}
	}
	c.fields.Store(t, numbers)
	return numbers
}

func (c *Copier) mustCopy(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Struct:
		return len(c.fieldsToCopy(t)) > 0
	case reflect.Array:
		return c.mustCopy(t.Elem())
	case reflect.Pointer, reflect.Slice, reflect.Map:
		return !c.IsShared(t)
	default:
		return false
	}
}

// Copy returns a deep copy.
func Copy[T any](c *Copier, original *T) *T {
	copying{c, map[any]reflect.Value{}}.detach(reflect.ValueOf(&original).Elem())
	return original
}

type copying struct {
	*Copier
	copies map[any]reflect.Value // by the pointer to the original
}

// detach replaces what a variable refers to by copies.
func (c copying) detach(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for _, i := range c.fieldsToCopy(v.Type()) {
			c.detach(v.Field(i))
		}
	case reflect.Array:
		c.detachElements(v)
	case reflect.Pointer, reflect.Slice, reflect.Map:
		if !v.IsNil() {
			v = unlocked(v)
			v.Set(c.copyOf(v))
		}
	}
}

func (c copying) detachElements(v reflect.Value) {
	if v.Len() == 0 || !c.mustCopy(v.Type().Elem()) {
		return
	}
	for i := range v.Len() {
		c.detach(v.Index(i))
	}
}

func (c copying) copyOf(v reflect.Value) (made reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if made = c.copies[v.Interface()]; !made.IsValid() {
			made = reflect.New(v.Type().Elem())
			c.copies[v.Interface()] = made
			made.Elem().Set(v.Elem())
			c.detach(made.Elem())
		}
	case reflect.Slice:
		made = reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(made, v)
		c.detachElements(made)
	default:
		made = reflect.MakeMapWithSize(v.Type(), v.Len())
		for key, value := range v.Seq2() {
			if c.mustCopy(value.Type()) {
				value = variable(value)
				c.detach(value)
			}
			made.SetMapIndex(key, value)
		}
	}
	return made
}

// variable returns a copy that has an address.
func variable(v reflect.Value) reflect.Value {
	made := reflect.New(v.Type()).Elem()
	made.Set(v)
	return made
}

// Each calls visit with every variable of type T in a struct, and in the structs that it points to. It does not look into
// slices, maps or interfaces. It panics if there is none, because the caller then relies on a design that has changed.
func Each[T any](root any, visit func(*T)) {
	v, found := reflect.ValueOf(root), false
	for _, path := range pathsTo(reflect.TypeFor[T](), v.Type().Elem()) {
		if field, err := v.Elem().FieldByIndexErr(path); err == nil {
			visit(unlocked(field).Addr().Interface().(*T))
			found = true
		}
	}
	if !found {
		panic(fmt.Sprintf("%T holds no %v", root, reflect.TypeFor[T]()))
	}
}

// knownPaths saves the searches, which an exploration would repeat millions of times.
var knownPaths sync.Map

func pathsTo(wanted, root reflect.Type) [][]int {
	key := [2]reflect.Type{wanted, root}
	paths, ok := knownPaths.Load(key)
	if !ok {
		paths = search(wanted, root, nil, nil)
		knownPaths.Store(key, paths)
	}
	return paths.([][]int)
}

// search returns the paths through a type, to which path leads through the types in outer.
func search(wanted, t reflect.Type, path []int, outer []reflect.Type) (paths [][]int) {
	if t == wanted {
		return [][]int{slices.Clone(path)}
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || slices.Contains(outer, t) {
		return nil
	}
	for i := range t.NumField() {
		paths = append(paths, search(wanted, t.Field(i).Type, append(path, i), append(outer, t))...)
	}
	return paths
}
