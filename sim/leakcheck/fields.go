package leakcheck

import (
	"reflect"
	"strings"
	"unsafe"
)

// modulePrefix is the import path prefix of the packages to measure.
const modulePrefix = "lockstep/"

// Counts holds measurements by name. Zero values are omitted.
type Counts map[string]int

// RecordMax records n if it exceeds the current value. Negative values take precedence because they indicate
// a double release.
func (c Counts) RecordMax(name string, n int) {
	if n < 0 || n > 0 && c[name] >= 0 && n > c[name] {
		c[name] = n
	}
}

// MeasureFields measures every field reachable from roots, using names like
// "transport/tcp.conn.streams". It records container lengths, plain signed integers and the number
// of child contexts, keeping the maximum across instances. Container elements have the suffix "[]".
// Types and fields that match skip are ignored.
//
// MeasureFields does no locking, so all other goroutines must be blocked. It cannot find objects referenced
// only by function values or stacks. Pass those as struct pointers in orphans. An orphan is measured
// if its first field points to an object reachable from roots.
func MeasureFields(skip func(name string) bool, roots, orphans []any) Counts {
	w := fieldWalker{shouldSkip: skip, counts: Counts{}, visited: map[visitedObjectKey]bool{}, fieldsByStruct: map[namedType][]structField{}}
	for _, root := range roots {
		w.walk("", reflect.ValueOf(root))
	}
	for _, orphan := range orphans {
		v := reflect.ValueOf(orphan)
		if owner := v.Elem().Field(0); w.visited[visitedObjectKey{owner.UnsafePointer(), owner.Type()}] {
			w.walk("", v)
		}
	}
	return w.counts
}

type fieldWalker struct {
	shouldSkip     func(name string) bool
	counts         Counts
	visited        map[visitedObjectKey]bool
	fieldsByStruct map[namedType][]structField
}

type namedType struct {
	name        string
	reflectType reflect.Type
}

type structField struct {
	index int
	name  string
}

// visitedObjectKey identifies a visited value. It includes the type because a struct and its first field
// share an address.
type visitedObjectKey struct {
	address     unsafe.Pointer
	reflectType reflect.Type
}

func (w *fieldWalker) walk(name string, v reflect.Value) {
	switch v.Kind() { //nolint:exhaustive // the other kinds hold nothing
	case reflect.Int, reflect.Int32, reflect.Int64:
		if v.Type().PkgPath() == "" { // skip enums and durations
			w.counts.RecordMax(name, int(v.Int()))
		}
	case reflect.Chan:
		w.counts.RecordMax(name, v.Len())
	case reflect.Interface:
		w.walk(name, v.Elem())
	case reflect.Pointer:
		if o := (visitedObjectKey{v.UnsafePointer(), v.Type()}); !w.visited[o] {
			w.visited[o] = true
			w.walk(name, v.Elem())
		}
	case reflect.Map:
		w.counts.RecordMax(name, v.Len())
		for key, value := range v.Seq2() {
			if key.Kind() == reflect.Pointer {
				w.walk(name+"[]", key)
			}
			w.walk(name+"[]", value)
		}
	case reflect.Slice:
		w.counts.RecordMax(name, v.Len())
		w.walkElements(name+"[]", v)
	case reflect.Array:
		w.walkElements(name+"[]", v)
	case reflect.Struct:
		w.walkStruct(name, v)
	}
}

func (w *fieldWalker) walkElements(name string, v reflect.Value) {
	if v.Len() == 0 || v.Index(0).CanUint() || w.shouldSkip(name) {
		return
	}
	for i := range v.Len() {
		w.walk(name, v.Index(i))
	}
}

func (w *fieldWalker) walkStruct(name string, v reflect.Value) {
	t := v.Type()
	base, _, isGeneric := strings.Cut(t.Name(), "[")
	qualifiedName, inModule := strings.CutPrefix(t.PkgPath()+"."+base, modulePrefix)
	switch {
	case base == "": // anonymous structs are named after the field that holds them
	case !inModule:
		w.walkStdlibStruct(name, qualifiedName, v)
		return
	case w.shouldSkip(qualifiedName):
		return
	case !isGeneric:
		name = qualifiedName
	}
	for _, f := range w.fieldsOf(namedType{name, t}) {
		w.walk(f.name, v.Field(f.index))
	}
}

func (w *fieldWalker) fieldsOf(s namedType) []structField {
	if w.fieldsByStruct[s] == nil {
		for i := range s.reflectType.NumField() {
			if name := s.name + "." + s.reflectType.Field(i).Name; !w.shouldSkip(name) {
				w.fieldsByStruct[s] = append(w.fieldsByStruct[s], structField{i, name})
			}
		}
	}
	return w.fieldsByStruct[s]
}

// walkStdlibStruct measures standard library containers. It panics if their internal fields change
// in a new Go release.
func (w *fieldWalker) walkStdlibStruct(name, typeName string, v reflect.Value) {
	switch typeName {
	case "sync/atomic.Int32", "sync/atomic.Int64":
		w.counts.RecordMax(name, int(v.FieldByName("v").Int()))
	case "sync/atomic.Pointer":
		target := v.Type().Field(0).Type.Elem().Elem() // _ [0]*T
		w.walk(name, reflect.NewAt(target, v.FieldByName("v").UnsafePointer()))
	case "bytes.Buffer":
		w.counts.RecordMax(name, v.FieldByName("buf").Len()-int(v.FieldByName("off").Int()))
	case "context.cancelCtx": // contexts are shared, so do not attribute them to a field
		w.counts.RecordMax("context.children", v.FieldByName("children").Len())
	case "container/list.List":
		length := int(v.FieldByName("len").Int())
		w.counts.RecordMax(name, length)
		element := v.FieldByName("root")
		for range length {
			element = element.FieldByName("next").Elem()
			w.walk(name+"[]", element.FieldByName("Value"))
		}
	}
}
