package console

import (
	"net/http"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/uuidtypes"
	"github.com/tidemark-io/tidemark/internal/format/tableexport"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// download sends rows as a file, in the format that the request names.
type download struct {
	request *request
	name    string
	format  string
	schema  *arrow.Schema // nil until the answer has begun
	file    tableexport.Writer
}

func (r *request) newDownload(name string) (*download, error) {
	format := r.query.Get("format")
	if format != "parquet" && format != "csv" {
		return nil, invalid("format is parquet or csv, not %q", format)
	}
	return &download{request: r, name: name, format: format}, nil
}

func (d *download) Begin(schema *arrow.Schema) (err error) {
	d.schema = uuidtypes.Schema(schema)
	d.request.attachment(d.name + "." + d.format)
	if d.format == "csv" {
		_, _ = d.request.w.Write([]byte("\xef\xbb\xbf")) // Excel needs it to read UTF-8; an error recurs below
	}
	d.file, err = tableexport.New(d.request.w, d.format, d.schema, tableexport.Options{EscapeFormulas: true})
	return err
}

func (d *download) Send(rows arrow.RecordBatch) error {
	if err := d.request.session.Check(); err != nil {
		return err
	}
	return d.file.Write(arrowtext.WithIntervalText(uuidtypes.Rows(d.schema, rows)))
}

// finish completes the file if reading ended without an error. It returns an error that came before the answer began.
func (d *download) finish(err error) error {
	if d.schema == nil {
		return err
	}
	if err == nil {
		err = d.file.Close()
	}
	if err != nil {
		d.request.console.log.Info("a console download failed", "table", d.name, "error", err)
		panic(http.ErrAbortHandler) // the only way left to tell the browser that the file is incomplete
	}
	return nil
}

func (r *request) downloadTable() (any, error) {
	d, err := r.newDownload(r.name)
	if err != nil {
		return nil, err
	}
	if err := r.node.Tables.Feeds.CheckRead(r.ctx, r.name, nil, ""); err != nil {
		return nil, err
	}
	isCheck := r.query.Get("check") == "true" // a browser would save a refusal as the file
	if isCheck && r.query.Has("key") {
		return object{}, r.lookup(func(arrow.RecordBatch) error { return nil })
	}
	if r.query.Has("key") {
		return nil, d.finish(r.lookup(func(rows arrow.RecordBatch) error {
			if err := d.Begin(rows.Schema()); err != nil {
				return err
			}
			return d.Send(rows)
		}))
	}
	selection, err := r.selection()
	if err != nil {
		return nil, err
	}
	plan, err := r.node.Tables.Plans.Plan(r.ctx, r.name, selection)
	if err != nil || isCheck {
		return object{}, err
	}
	err = d.Begin(plan.Schema)
	if err == nil {
		err = r.node.Tables.Scans.Read(r.ctx, plan, func(rows arrow.RecordBatch, _ protocol.Batch) error {
			if err := r.session.Authorize(auth.Read, tableResource(r.name)); err != nil {
				return err
			}
			return d.Send(rows)
		})
	}
	return nil, d.finish(err)
}
