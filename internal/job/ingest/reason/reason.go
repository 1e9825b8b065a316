// Package reason says why a record is in an ingestion's errors table: with a code on which a replay decides, and a text for people.
package reason

import (
	"errors"
	"fmt"
	"strings"
)

// Code is the kind of a reason. It is stored in the errors table, so a value never changes its meaning.
type Code string

// The reasons for which an ingestion rejects a record.
const (
	// DoesNotFit is the code of every error that has no other.
	DoesNotFit Code = "does_not_fit"
	// UnknownValue is a change that leaves out an unchanged value, which the table does not have either.
	UnknownValue Code = "unknown_value"
	// NoContent stands for offsets that were deleted before they were read, or for a record that is too large to keep.
	NoContent Code = "no_content"
	// PartlyStored is a record of which some rows may be in the table. A replay would store those a second time.
	PartlyStored Code = "partly_stored"
	// SharedKey is a change of a key that two rows had in the source, if it is not known which of them stays.
	SharedKey Code = "shared_key"
	// BlockedByDelete is an upsert that a versioned delete has blocked, although it may be the later change.
	BlockedByDelete Code = "blocked_by_delete"
)

// The reasons for which a replay leaves a record in the errors table.
const (
	// StillReading is a record that the ingestion's progress has not passed. It is read again, and would be stored twice.
	StillReading Code = "still_reading"
	// NewerRecord means that a later record of the topic has its key.
	NewerRecord Code = "newer_record"
	// WrittenSince means that another writer has changed its key.
	WrittenSince Code = "written_since"
	// Truncated means that a later event has deleted all rows.
	Truncated Code = "truncated"
	// OriginalGone is a record whose excluded fields were only in the topic, which no longer has it.
	OriginalGone Code = "original_gone"
	// OutOfOrder means that a newer change of its key is stored, but replaces only a part of what the record says.
	OutOfOrder Code = "out_of_order"
	// OrderUnknown means that a newer change of its key cannot be ruled out.
	OrderUnknown Code = "order_unknown"
)

// IsFinal reports whether the reason stays true, so that no replay examines the record again.
func (c Code) IsFinal() bool {
	return c == NoContent || c == PartlyStored || c == SharedKey || c == WrittenSince
}

// IsSuperseded reports whether a newer change has replaced the record, so that the table lacks nothing without it.
func (c Code) IsSuperseded() bool { return c == NewerRecord || c == WrittenSince || c == Truncated }

// Reason is an error with a code. It may be wrapped.
type Reason struct {
	Code Code
	Text string
}

func (r Reason) Error() string { return r.Text }

// Newf returns a reason with a formatted text.
func Newf(code Code, format string, args ...any) Reason {
	return Reason{Code: code, Text: fmt.Sprintf(format, args...)}
}

// CodeOf returns the code of the first reason that an error wraps, or DoesNotFit.
func CodeOf(err error) Code {
	if r, ok := errors.AsType[Reason](err); ok {
		return r.Code
	}
	return DoesNotFit
}

// RebuildHint ends the text of a reason that no replay can mend.
const RebuildHint = "; 'tidemark ingest rebuild' decodes the whole topic again"

// Release 0.4.0 stored only texts, and decided by these. They must not change, as its rows are still read.
const (
	partlyStoredPrefix = "not to be replayed, as other buckets may have stored some of its rows: "
	stillReadingPrefix = "left for the next replay, as the ingestion was still reading it; its last reason: "
	writtenSinceText   = "not replayed: its key was written to the table since"
)

// codesByPrefix has the beginning of each text that release 0.4.0 wrote for another code than DoesNotFit and NoContent.
var codesByPrefix = map[string]Code{
	partlyStoredPrefix:                          PartlyStored,
	stillReadingPrefix:                          StillReading,
	writtenSinceText:                            WrittenSince,
	"not replayed: the newer record at offset":  NewerRecord,
	"not replayed: a newer record in partition": NewerRecord,
	"not replayed: the table was truncated":     Truncated,
	"not replayed: its key could not be":        OrderUnknown,
	"not replayed: the topic no longer has it":  OrderUnknown,
	"not replayed: the table's changelog":       OrderUnknown,
}

// Stored returns the reason of a row of the errors table. The code is empty in rows from before every node ran release 0.5.0, and
// is then taken from the text.
func Stored(code, text string) Reason {
	if code != "" {
		return Reason{Code: Code(code), Text: text}
	}
	for prefix, code := range codesByPrefix {
		if strings.HasPrefix(text, prefix) {
			return Reason{Code: code, Text: text}
		}
	}
	return Reason{Code: DoesNotFit, Text: text}
}

// ForPartlyStored returns the reason of a record of which a bucket refused some rows with a message.
func ForPartlyStored(message string) Reason {
	return Reason{Code: PartlyStored, Text: partlyStoredPrefix + message + RebuildHint}
}

// ForStillReading returns the reason of a record that is left for the next replay. It quotes the last other one.
func ForStillReading(last Reason) Reason {
	if last.Code == StillReading {
		return last
	}
	return Reason{Code: StillReading, Text: stillReadingPrefix + last.Text}
}

// ForWrittenSince returns the reason of a record whose key another writer has changed.
func ForWrittenSince() Reason { return Reason{Code: WrittenSince, Text: writtenSinceText} }
