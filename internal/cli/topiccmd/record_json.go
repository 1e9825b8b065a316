package topiccmd

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// jsonRecord is one line of `consume --output json` and, with fewer fields, of `produce --input json`. Key and value are
// null when null; bytes that are not UTF-8 are base64 in the field with that name.
type jsonRecord struct {
	Partition   int32        `json:"partition"`
	Offset      int64        `json:"offset"`
	Timestamp   int64        `json:"timestamp"`
	Key         *string      `json:"key"`
	KeyBase64   []byte       `json:"key_base64,omitempty"`
	Value       *string      `json:"value"`
	ValueBase64 []byte       `json:"value_base64,omitempty"`
	Headers     []jsonHeader `json:"headers,omitempty"`
}

type jsonHeader struct {
	Name  string  `json:"name"`
	Value *string `json:"value"`
	Bytes []byte  `json:"value_base64,omitempty"`
}

func newJSONRecord(r *kgo.Record) jsonRecord {
	j := jsonRecord{Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp.UnixMilli()}
	j.Key, j.KeyBase64 = render.TextOrBytes(r.Key)
	j.Value, j.ValueBase64 = render.TextOrBytes(r.Value)
	for _, h := range r.Headers {
		header := jsonHeader{Name: h.Key}
		header.Value, header.Bytes = render.TextOrBytes(h.Value)
		j.Headers = append(j.Headers, header)
	}
	return j
}
