package historyconv

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"reflect"
	"strings"
	"sync"

	"lockstep/linearizability/history"
)

// list is a history.List of any type.
type list interface{ Fill(fill func(items any)) }

// assign copies an engine value into a zeroed history value.
func assign(to, from reflect.Value) {
	switch kind := from.Kind(); {
	case kind == reflect.Pointer || kind == reflect.Interface:
		if !from.IsNil() {
			assign(to, from.Elem())
		}
	case kind == reflect.Struct:
		m := matchOf(to.Type(), from.Type())
		if m.kind != 0 {
			to.Field(0).SetUint(uint64(m.kind))
		}
		for _, f := range m.fields {
			assign(to.FieldByIndex(f.to), from.FieldByIndex(f.from))
		}
	case kind == reflect.Slice:
		assignAll(to, from)
	case kind == reflect.Array: // a hash
		hash := from.Interface().([32]byte)
		to.SetString(hex.EncodeToString(hash[:]))
	case from.CanUint() && to.CanUint():
		to.SetUint(from.Uint())
	case from.CanUint() && to.Kind() == reflect.String: // a permission
		to.SetString(from.Interface().(fmt.Stringer).String())
	case from.CanUint():
		to.SetInt(int64(from.Uint()))
	case from.CanInt():
		to.SetInt(from.Int())
	default:
		to.Set(from)
	}
}

// assignAll copies a slice to a slice or to a list.
func assignAll(to, from reflect.Value) {
	if from.Len() == 0 {
		return
	}
	if l, isList := to.Addr().Interface().(list); isList {
		l.Fill(func(items any) { assignAll(reflect.ValueOf(items).Elem(), from) })
		return
	}
	to.Grow(from.Len())
	to.SetLen(from.Len())
	for i := range from.Len() {
		assign(to.Index(i), from.Index(i))
	}
}

// match is the field mapping between two struct types.
type match struct {
	// kind is the command or result kind to store in the first field, or 0 for other types.
	kind   uint8
	fields []pair
}

// pair holds the indexes of two fields with the same name.
type pair struct{ to, from []int }

// matches caches a *match per type pair, because looking up fields by name is slow.
var matches sync.Map

func matchOf(to, from reflect.Type) *match {
	types := [2]reflect.Type{to, from}
	if m, found := matches.Load(types); found {
		return m.(*match)
	}
	m := new(match)
	switch to {
	case reflect.TypeFor[history.Command]():
		m.kind = kindOf[history.CommandKind](from)
	case reflect.TypeFor[history.Result]():
		m.kind = kindOf[history.ResultKind](from)
	}
	for _, f := range reflect.VisibleFields(from) {
		if same, found := to.FieldByName(cmp.Or(renamed[from.Name()+"."+f.Name], f.Name)); found {
			m.fields = append(m.fields, pair{same.Index, f.Index})
		}
	}
	matches.Store(types, m)
	return m
}

// kindOf maps a type to its kind by name, such as SetACL to "set-acl".
func kindOf[K history.CommandKind | history.ResultKind](t reflect.Type) uint8 {
	for k := K(1); k != 0; k++ {
		if strings.EqualFold(strings.ReplaceAll(fmt.Sprint(k), "-", ""), t.Name()) {
			return uint8(k)
		}
	}
	panic(fmt.Sprintf("historyconv: a history has no kind for %v: run make generate", t))
}
