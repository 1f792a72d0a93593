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

// fillableList is a history.List of any type.
type fillableList interface{ Fill(fill func(items any)) }

// assignValue copies an engine value into a zeroed history value.
func assignValue(dst, src reflect.Value) {
	switch kind := src.Kind(); {
	case kind == reflect.Pointer || kind == reflect.Interface:
		if !src.IsNil() {
			assignValue(dst, src.Elem())
		}
	case kind == reflect.Struct:
		m := structMappingFor(dst.Type(), src.Type())
		if m.commandOrResultKind != 0 {
			dst.Field(0).SetUint(uint64(m.commandOrResultKind))
		}
		for _, f := range m.fields {
			assignValue(dst.FieldByIndex(f.dstIndex), src.FieldByIndex(f.srcIndex))
		}
	case kind == reflect.Slice:
		assignSlice(dst, src)
	case kind == reflect.Array: // a hash
		hash := src.Interface().([32]byte)
		dst.SetString(hex.EncodeToString(hash[:]))
	case src.CanUint() && dst.CanUint():
		dst.SetUint(src.Uint())
	case src.CanUint() && dst.Kind() == reflect.String: // a permission
		dst.SetString(src.Interface().(fmt.Stringer).String())
	case src.CanUint():
		dst.SetInt(int64(src.Uint()))
	case src.CanInt():
		dst.SetInt(src.Int())
	default:
		dst.Set(src)
	}
}

// assignSlice copies a slice to a slice or to a list.
func assignSlice(dst, src reflect.Value) {
	if src.Len() == 0 {
		return
	}
	if l, isList := dst.Addr().Interface().(fillableList); isList {
		l.Fill(func(items any) { assignSlice(reflect.ValueOf(items).Elem(), src) })
		return
	}
	dst.Grow(src.Len())
	dst.SetLen(src.Len())
	for i := range src.Len() {
		assignValue(dst.Index(i), src.Index(i))
	}
}

type structMapping struct {
	// commandOrResultKind is the command or result kind to store in the first field, or 0 for other types.
	commandOrResultKind uint8
	fields              []fieldMapping
}

type fieldMapping struct{ dstIndex, srcIndex []int }

// structMappingCache holds a *structMapping per type pair, because looking up fields by name is slow.
var structMappingCache sync.Map

func structMappingFor(dst, src reflect.Type) *structMapping {
	types := [2]reflect.Type{dst, src}
	if m, found := structMappingCache.Load(types); found {
		return m.(*structMapping)
	}
	m := new(structMapping)
	switch dst {
	case reflect.TypeFor[history.Command]():
		m.commandOrResultKind = kindForType[history.CommandKind](src)
	case reflect.TypeFor[history.Result]():
		m.commandOrResultKind = kindForType[history.ResultKind](src)
	}
	for _, f := range reflect.VisibleFields(src) {
		if dstField, found := dst.FieldByName(cmp.Or(engineToHistoryNames[src.Name()+"."+f.Name], f.Name)); found {
			m.fields = append(m.fields, fieldMapping{dstField.Index, f.Index})
		}
	}
	structMappingCache.Store(types, m)
	return m
}

// kindForType maps a type to its kind by name, such as SetACL to "set-acl".
func kindForType[K history.CommandKind | history.ResultKind](t reflect.Type) uint8 {
	for k := K(1); k != 0; k++ {
		if strings.EqualFold(strings.ReplaceAll(fmt.Sprint(k), "-", ""), t.Name()) {
			return uint8(k)
		}
	}
	panic(fmt.Sprintf("historyconv: a history has no kind for %v: run make generate", t))
}
