package tablecmd

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/tableexport"
)

// showsNewColumns reports whether the format can change its columns midway. A second header would be misread as a row of CSV.
func (f *outputFlags) showsNewColumns() bool { return f.format == "table" || f.format == "jsonl" }

// versionReporter returns a function that tells the user of each schema version that is newer than all before it.
func (r *reading) versionReporter() func(int16) {
	newest := int16(len(r.table.Schemas) - 1)
	return func(version int16) {
		if version <= newest {
			return
		}
		newest = version
		var advice string
		if !r.options.FollowSchema {
			advice = "; " + r.output.format + " output keeps the earlier ones, so read again to get the new ones"
		}
		r.PrintErrf("the columns of %s have changed (schema version %d)%s\n", render.Text(r.table.Name), version, advice)
	}
}

// changingWriter starts its output anew whenever a batch has another schema.
type changingWriter struct {
	tableexport.Writer
	schema *arrow.Schema
	open   func(*arrow.Schema) (tableexport.Writer, error)
}

func (w *changingWriter) Write(rows arrow.RecordBatch) error {
	if !rows.Schema().Equal(w.schema) {
		if err := w.Close(); err != nil {
			return err
		}
		next, err := w.open(rows.Schema())
		if err != nil {
			return err
		}
		w.Writer, w.schema = next, rows.Schema()
	}
	return w.Writer.Write(rows)
}
