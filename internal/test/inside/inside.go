// Package inside lets tests copy, compare and set up private state. It follows the types, so a new field needs no
// change in any test.
package inside

import (
	"fmt"
	"hash/fnv"
	"io"
	"iter"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// Field returns a field of the struct that of points to. The path has the names of the fields that lead to it, with dots
// between them.
func Field[T any](of any, path string) *T { return field(of, path).Addr().Interface().(*T) }

// Set assigns a field. A number is converted to its type.
func Set(of any, path string, value any) {
	v := field(of, path)
	v.Set(reflect.ValueOf(value).Convert(v.Type()))
}

// Clear sets fields to zero.
func Clear(of any, paths ...string) {
	for _, path := range paths {
		field(of, path).SetZero()
	}
}

// Elements yields the keys of a field that is a slice or a map, and pointers to its values. Those of a map are copies.
func Elements(of any, path string) iter.Seq2[any, any] {
	return func(yield func(any, any) bool) {
		for key, value := range field(of, path).Seq2() {
			if !value.CanAddr() {
				value = variable(value)
			}
			if !yield(key.Interface(), value.Addr().Interface()) {
				return
			}
		}
	}
}

type fieldName struct {
	of   reflect.Type
	path string
}

// fieldIndexes saves the searches by name, which an exploration would repeat millions of times.
var fieldIndexes sync.Map

func field(of any, path string) reflect.Value {
	v := reflect.ValueOf(of).Elem()
	index, ok := fieldIndexes.Load(fieldName{v.Type(), path})
	if !ok {
		index = indexOf(v.Type(), path)
		fieldIndexes.Store(fieldName{v.Type(), path}, index)
	}
	return unlocked(v.FieldByIndex(index.([]int)))
}

func indexOf(t reflect.Type, path string) (index []int) {
	for name := range strings.SplitSeq(path, ".") {
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		f, ok := t.FieldByName(name)
		if !ok {
			panic(fmt.Sprintf("%v has no field %s", t, name))
		}
		index, t = append(index, f.Index...), f.Type
	}
	return index
}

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

// Digest returns a hash of all that a value holds or refers to. Of a function it only counts whether there is one.
func Digest[T any](of *T) uint64 { return digest(reflect.ValueOf(of)) }

func digest(v reflect.Value) uint64 {
	h := fnv.New64a()
	write(h, v)
	return h.Sum64()
}

func write(w io.Writer, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for _, field := range v.Fields() {
			write(w, field)
		}
	case reflect.Slice, reflect.Array:
		fmt.Fprintln(w, v.Len())
		for i := range v.Len() {
			write(w, v.Index(i))
		}
	case reflect.Map:
		var pairs [][2]uint64
		for key, value := range v.Seq2() {
			pairs = append(pairs, [2]uint64{digest(key), digest(value)})
		}
		slices.SortFunc(pairs, func(a, b [2]uint64) int { return slices.Compare(a[:], b[:]) })
		fmt.Fprintln(w, pairs)
	case reflect.Pointer, reflect.Interface:
		fmt.Fprintln(w, v.IsNil())
		if !v.IsNil() {
			fmt.Fprintln(w, v.Elem().Type())
			write(w, v.Elem())
		}
	case reflect.Func:
		fmt.Fprintln(w, v.IsNil())
	default:
		fmt.Fprintf(w, "%#v\n", v)
	}
}
