package records

import "github.com/tidemark-io/tidemark/internal/engine/group/coordinator"

// The record of a partition's uptime is not Kafka's. Kafka and earlier releases skip it, as they do every unknown type.
//
//	key    │ "TU"
//	value  │ version int16, 0 │ compact array of: from, to int64
const (
	typeUptime    int16 = 'T'<<8 | 'U'
	versionUptime int16 = 0
)

func encodeUptime(r coordinator.UptimeRecord) (key, value []byte) {
	value = appendList(appendInt16(nil, versionUptime), r.Periods, func(b []byte, p coordinator.Period) []byte {
		return appendInt64(appendInt64(b, p.FromMs), p.ToMs)
	})
	return appendInt16(nil, typeUptime), value
}

func decodeUptime(k *reader, value []byte) (coordinator.Record, error) {
	var r coordinator.UptimeRecord
	if err := k.end("uptime key"); err != nil || value == nil {
		return r, err
	}
	v := &reader{b: value, flexible: true}
	if version := v.int16(); version != versionUptime && !v.failed {
		return nil, &VersionError{Record: "uptime", Found: version, Newest: versionUptime}
	}
	const periodBytes = 16
	for range v.count(periodBytes) {
		r.Periods = append(r.Periods, coordinator.Period{FromMs: v.int64(), ToMs: v.int64()})
	}
	return r, v.end("uptime value")
}
