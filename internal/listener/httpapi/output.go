package httpapi

import (
	"bytes"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/uuidtypes"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

const (
	linesType = "application/x-ndjson"
	// warningHeader stands for the field warnings where each line is a row.
	warningHeader = "Tidemark-Warning"
	// chunkBytes is how much of a result is held back. A statement that fails before that gets the status of its error.
	chunkBytes    = 256 << 10
	smallRowBytes = 256
)

// output writes a result as one object with meta, data and rows, or as a line for each row. It implements sqlserver.Output.
type output struct {
	r                      *request
	isLines, numbersAsText bool

	warnings *warning.List
	layout   *layout
	rows     int64
	held     []byte
}

// newOutput admits a request that reads.
func (r *request) newOutput() (*output, error) {
	if scope := r.session.TokenScope(); scope != nil && scope.Operation != auth.Read {
		return nil, refusal(http.StatusForbidden, "token %s only writes topics", scope.Token)
	}
	query := r.query
	format, numbers := query.Get("format"), query.Get("numbers")
	if format != "" && format != "json" && format != "jsonl" {
		return nil, invalid("format is json or jsonl, not %.100q", format)
	}
	if numbers != "" && numbers != "text" {
		return nil, invalid("numbers can only be text, not %.100q", numbers)
	}
	var warnings *warning.List
	r.ctx, warnings = warning.Collect(r.ctx)
	return &output{r: r, warnings: warnings, isLines: format == "jsonl", numbersAsText: numbers == "text"}, r.checkQuota(quota.Fetch)
}

func (o *output) Begin(schema *arrow.Schema) error {
	for _, f := range schema.Fields() {
		if len(schema.FieldIndices(f.Name)) > 1 {
			return invalid("the result has two columns named %.200q, which a JSON object cannot hold; rename one with AS", f.Name)
		}
	}
	o.begin(layoutOf(schema))
	return nil
}

func (o *output) begin(l *layout) {
	o.layout = l
	o.held = make([]byte, 0, len(l.opening)+smallRowBytes)
	if !o.isLines {
		o.held = append(o.held, l.opening...)
	}
}

func (o *output) Send(rows arrow.RecordBatch) (err error) {
	if o.layout.isConverted {
		rows = arrowtext.WithIntervalText(uuidtypes.Rows(o.layout.schema, rows))
	}
	if o.numbersAsText {
		if rows, err = withNumbersAsText(rows); err != nil {
			return err
		}
	}
	for i := range int(rows.NumRows()) {
		if !o.isLines && o.rows > 0 {
			o.held = append(o.held, ',')
		}
		o.held = arrowtext.AppendJSONRow(o.held, rows, i)
		if o.isLines {
			o.held = append(o.held, '\n')
		}
		o.rows++
		if len(o.held) < chunkBytes {
			continue
		}
		if err := o.flush(); err != nil {
			return err
		}
		if err := backoff.Sleep(o.r.ctx, o.r.chargeQuota(quota.Fetch, 0)); err != nil {
			return err
		}
	}
	return nil
}

// withNumbersAsText turns the numbers into strings that a reader which has only floats, such as JavaScript, could round.
func withNumbersAsText(rows arrow.RecordBatch) (_ arrow.RecordBatch, err error) {
	fields, columns := rows.Schema().Fields(), slices.Clone(rows.Columns())
	for i := range fields {
		hasNumbers := false
		textual := arrowtext.MapType(fields[i].Type, func(t arrow.DataType) arrow.DataType {
			if id := t.ID(); id != arrow.INT64 && id != arrow.UINT64 && !arrow.IsDecimal(id) {
				return t
			}
			hasNumbers = true
			return arrow.BinaryTypes.String
		})
		if !hasNumbers {
			continue
		}
		fields[i].Type = textual
		if columns[i], err = arrowtext.Convert(columns[i], fields[i]); err != nil {
			return nil, invalid("column %.200q cannot be given with numbers as text: %v", fields[i].Name, err)
		}
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows()), nil
}

// flush sends what is held, unless the caller has lost a right since the request began.
func (o *output) flush() error {
	r := o.r
	if err := auth.Recheck(r.ctx); err != nil {
		return err
	}
	if r.status == 0 {
		r.status = http.StatusOK
		r.w.Header().Set("Content-Type", jsonType)
		if o.isLines {
			r.w.Header().Set("Content-Type", linesType)
			o.addWarnings(warningHeader)
		}
	}
	r.chargeQuota(quota.Fetch, len(o.held))
	r.extendWriteDeadline()
	_, err := r.w.Write(o.held)
	o.held = o.held[:0]
	return err
}

func (o *output) finish() error {
	if !o.isLines {
		o.held = strconv.AppendInt(append(o.held, `],"rows":`...), o.rows, 10)
		if warnings := o.warnings.Take(); len(warnings) > 0 {
			o.held = append(o.held, `,"warnings":`...)
			o.held = append(o.held, bytes.TrimSpace(encode(warnings))...)
		}
		o.held = append(o.held, "}\n"...)
	}
	err := o.flush()
	o.addWarnings(http.TrailerPrefix + warningHeader)
	return err
}

// addWarnings gives a header the warnings that were not sent yet, in ASCII.
func (o *output) addWarnings(header string) {
	for _, text := range o.warnings.Take() {
		quoted := strconv.QuoteToASCII(text)
		o.r.w.Header().Add(header, strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`))
	}
}
