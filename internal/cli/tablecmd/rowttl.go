package tablecmd

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// rowTTLFlags say when the rows of a primary-key table expire.
type rowTTLFlags struct {
	age    time.Duration
	column string
}

func (r *rowTTLFlags) add(flags *pflag.FlagSet) {
	cli.DurationVar(flags, &r.age, "row-ttl", 0, "with a primary key, delete a row this long after its last write; 0 keeps it")
	flags.StringVar(&r.column, "row-ttl-column", "", "count --row-ttl from the timestamp or date in this `COLUMN` instead; a row with null stays")
}

// ms rounds up, so that the server refuses a TTL that is too short, and does not take it for none.
func (r *rowTTLFlags) ms() int64 {
	if r.age > 0 {
		return max(r.age.Milliseconds(), 1)
	}
	return r.age.Milliseconds()
}

func (r *rowTTLFlags) define(o *protocol.Options) {
	o.RowTTLMs = r.ms()
	o.RowTTLColumn = r.column
}

func (r *rowTTLFlags) alter(flags *pflag.FlagSet, change *protocol.Alteration) {
	if flags.Changed("row-ttl") {
		change.RowTTLMs = new(r.ms())
	}
	if flags.Changed("row-ttl-column") {
		change.RowTTLColumn = &r.column
	}
}

// explained returns the value of a setting for people. With a primary key, a retention does not mean what it seems to.
func (s setting) explained(o protocol.Options) string {
	switch {
	case len(o.PrimaryKey) == 0, s.flag != "retention" && s.flag != "retention-bytes":
		return s.value
	case s.value == "" && s.flag == "retention" && o.RowTTLMs > 0:
		return formatMs(o.EffectiveRetentionMs()) + " (of the changelog; the default with this row-ttl)"
	case s.value == "":
		return ""
	case o.RowTTLMs > 0:
		return s.value + " (of the changelog)"
	}
	return s.value + " (only of the changelog; rows expire by row-ttl)"
}
