package fakes3

import (
	"encoding/xml"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

type listed struct {
	Key          string
	Size         int
	LastModified time.Time
	position     string // in the order of the listing; it also is the continuation token
	isMarker     bool
}

func (b *bucket) list(w http.ResponseWriter, query url.Values) {
	prefix := query.Get("prefix")
	switch {
	case query.Get("delimiter") != "", b.options.Directory && query.Has("start-after"):
		WriteError(w, http.StatusNotImplemented, "NotImplemented")
		return
	case b.options.Directory && prefix != "" && !strings.HasSuffix(prefix, "/"):
		WriteError(w, http.StatusBadRequest, "InvalidRequest")
		return
	}
	var page struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
		Contents              []listed
	}
	page.Contents = b.listAfter(prefix, max(query.Get("continuation-token"), query.Get("start-after")))
	limit, err := strconv.Atoi(query.Get("max-keys"))
	if err != nil || limit < 1 || limit > maxKeys {
		limit = maxKeys
	}
	if scanned := b.options.ScanLimit; scanned > 0 && len(page.Contents) > scanned {
		page.Contents = page.Contents[:scanned]
		page.IsTruncated = true
		page.NextContinuationToken = page.Contents[scanned-1].position
	}
	page.Contents = slices.DeleteFunc(page.Contents, func(l listed) bool { return l.isMarker })
	if len(page.Contents) > limit {
		page.Contents = page.Contents[:limit]
		page.IsTruncated = true
		page.NextContinuationToken = page.Contents[limit-1].position
	}
	w.Header().Set("Content-Type", "application/xml")
	_ = xml.NewEncoder(w).Encode(page)
}

// listAfter returns the objects and delete markers with a prefix that follow a position.
func (b *bucket) listAfter(prefix, after string) []listed {
	b.mu.Lock()
	defer b.mu.Unlock()
	var found []listed
	for key, o := range b.objects {
		if !strings.HasPrefix(key, prefix) {
			continue
		}
		position := key
		if b.options.Directory {
			position = fmt.Sprintf("%08x%s", crc32.ChecksumIEEE([]byte(key)), key)
		}
		if position > after {
			found = append(found, listed{Key: key, Size: len(o.data), LastModified: o.modified.Truncate(time.Millisecond), position: position})
		}
	}
	for key := range b.markers {
		if strings.HasPrefix(key, prefix) && key > after {
			found = append(found, listed{position: key, isMarker: true})
		}
	}
	slices.SortFunc(found, func(x, y listed) int { return strings.Compare(x.position, y.position) })
	return found
}
