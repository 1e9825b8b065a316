package records

import (
	"encoding/binary"
	"slices"
)

// Fields of flexible values.

func appendCount(b []byte, n int) []byte { return binary.AppendUvarint(b, uint64(n)+1) }

func appendList[T any](b []byte, list []T, appendOne func([]byte, T) []byte) []byte {
	b = appendCount(b, len(list))
	for _, v := range list {
		b = appendOne(b, v)
	}
	return b
}

// appendOptional writes the empty string as null.
func appendOptional(b []byte, s string) []byte {
	if s == "" {
		return append(b, 0)
	}
	return appendCompactString(b, s)
}

// appendTag ends a struct, with tagged field 0 unless that is nil.
func appendTag(b, field []byte) []byte {
	if field == nil {
		return append(b, 0)
	}
	return append(binary.AppendUvarint(append(b, 1, 0), uint64(len(field))), field...)
}

// nonZero returns a tagged field that is left out at its default.
func nonZero(v int64) []byte {
	if v == 0 {
		return nil
	}
	return appendInt64(nil, v)
}

func (r *reader) int8() int8 {
	if b := r.take(1); b != nil {
		return int8(b[0])
	}
	return 0
}

func (r *reader) optional() string {
	if s := r.nullableStr(); s != nil {
		return *s
	}
	return ""
}

// nameSet reads an array of strings, sorted and without duplicates.
func (r *reader) nameSet() (names []string) {
	for range r.count(1) {
		names = append(names, r.str())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// firstTag reads the tagged fields of a struct and passes field 0 to read.
func (r *reader) firstTag(read func(*reader)) {
	r.tags(func(tag uint64, b []byte) {
		if tag == 0 {
			field := &reader{b: b, flexible: true}
			read(field)
			r.expect(!field.failed)
		}
	})
}
