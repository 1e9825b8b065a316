package kvtablet

import (
	"bytes"
	"encoding/binary"
	"slices"
)

const (
	headBytes = 8
	// minRadixItems is the number of keys from which counting their bytes is faster than comparing them.
	minRadixItems = 32
)

// sortItem has some bytes of a key, so that sorting does not wait for the memory of the keys.
type sortItem struct {
	head uint64
	id   uint32
}

// sortByKey sorts the ids of keys stably.
func sortByKey[ID ~uint32](ids []ID, keyOf func(ID) []byte) {
	items := make([]sortItem, 2*len(ids))
	for i, id := range ids {
		items[i].id = uint32(id)
	}
	sortItems(items[:len(ids)], items[len(ids):], 0, func(id uint32) []byte { return keyOf(ID(id)) })
	for i := range ids {
		ids[i] = ID(items[i].id)
	}
}

// sortItems sorts keys that agree in their first depth bytes, if short ones are padded with zeros. scratch is at least as long as items.
func sortItems(items, scratch []sortItem, depth int, keyOf func(uint32) []byte) {
	if len(items) < minRadixItems || !loadHeads(items, depth, keyOf) {
		slices.SortStableFunc(items, func(a, b sortItem) int { return bytes.Compare(keyOf(a.id), keyOf(b.id)) })
		return
	}
	sortByHead(items, scratch[:len(items)])
	for len(items) > 0 {
		equal := 1
		for equal < len(items) && items[equal].head == items[0].head {
			equal++
		}
		if equal > 1 {
			sortItems(items[:equal], scratch, depth+headBytes, keyOf)
		}
		items = items[equal:]
	}
}

// loadHeads reads the bytes of the keys from depth on, and reports whether any key has some.
func loadHeads(items []sortItem, depth int, keyOf func(uint32) []byte) (found bool) {
	for i := range items {
		var head [headBytes]byte
		if key := keyOf(items[i].id); len(key) > depth {
			copy(head[:], key[depth:])
			found = true
		}
		items[i].head = binary.BigEndian.Uint64(head[:])
	}
	return found
}

// sortByHead is a radix sort that skips the bytes in which all heads agree.
func sortByHead(items, scratch []sortItem) {
	var differing uint64
	for _, item := range items {
		differing |= item.head ^ items[0].head
	}
	from, to := items, scratch
	for shift := 0; shift < 8*headBytes; shift += 8 {
		if byte(differing>>shift) == 0 {
			continue
		}
		var next [256]int32
		for _, item := range from {
			next[byte(item.head>>shift)]++
		}
		start := int32(0)
		for digit, count := range next {
			next[digit] = start
			start += count
		}
		for _, item := range from {
			digit := byte(item.head >> shift)
			to[next[digit]] = item
			next[digit]++
		}
		from, to = to, from
	}
	copy(items, from)
}
