package decode

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// AsISOTime returns the ISO 8601 text of an array in which Jackson has written a LocalDate, LocalDateTime or LocalTime, if a type
// holds dates or times. It returns any other value as it is. The caller's parser checks the ranges.
func AsISOTime(v arrowtext.Value, t arrow.DataType) arrowtext.Value {
	const dateParts, maxParts, maxBytes = 3, 7, 200
	id := t.ID()
	hasDate := id == arrow.DATE32 || id == arrow.DATE64 || id == arrow.TIMESTAMP
	if v.Kind != arrowtext.JSON || len(v.Text) > maxBytes || (!hasDate && id != arrow.TIME32 && id != arrow.TIME64) {
		return v
	}
	var parts []uint32
	if strings.Contains(v.Text, "null") || json.Unmarshal([]byte(v.Text), &parts) != nil || len(parts) > maxParts {
		return v
	}
	var text string
	var ok bool
	switch {
	case !hasDate:
		text, ok = isoTimeOfDay(parts)
	case len(parts) == dateParts:
		text, ok = isoDate(parts), true
	case len(parts) > dateParts:
		text, ok = isoTimeOfDay(parts[dateParts:])
		text = isoDate(parts) + "T" + text
	}
	if !ok {
		return v
	}
	return arrowtext.Value{Text: text, Kind: arrowtext.String}
}

func isoDate(parts []uint32) string {
	return fmt.Sprintf("%04d-%02d-%02d", parts[0], parts[1], parts[2])
}

// isoTimeOfDay takes the hour and the minute. Jackson leaves out the second and the nanosecond if they are zero.
func isoTimeOfDay(parts []uint32) (text string, ok bool) {
	var all [4]uint32
	copy(all[:], parts)
	text = fmt.Sprintf("%02d:%02d:%02d", all[0], all[1], all[2])
	if all[3] > 0 {
		text += strings.TrimRight(fmt.Sprintf(".%09d", all[3]), "0")
	}
	return text, len(parts) >= 2 && len(parts) <= len(all) && all[3] < 1e9
}
