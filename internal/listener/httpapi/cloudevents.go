package httpapi

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidemark-io/tidemark/batch"
)

// cloudEventHeaders returns the attributes of a CloudEvent in binary mode, under the names that they have in Kafka.
func cloudEventHeaders(h http.Header) (headers []batch.RecordHeader, _ error) {
	for name, values := range h {
		attribute, ok := strings.CutPrefix(name, "Ce-")
		if !ok {
			continue
		}
		value := decodeAttribute(values[0])
		if !utf8.ValidString(value) {
			return nil, invalid("the header %.100s is not UTF-8", name)
		}
		headers = append(headers, batch.RecordHeader{Key: "ce_" + strings.ToLower(attribute), Value: []byte(value)})
	}
	slices.SortFunc(headers, func(a, b batch.RecordHeader) int { return strings.Compare(a.Key, b.Key) })
	return headers, nil
}

// decodeAttribute undoes quotes and percent-encoding. Not all senders encode, so a value that is malformed stays as it is.
func decodeAttribute(value string) string {
	if unquoted, err := strconv.Unquote(value); err == nil && value[0] == '"' {
		value = unquoted
	}
	if unescaped, err := url.PathUnescape(value); err == nil {
		return unescaped
	}
	return value
}
