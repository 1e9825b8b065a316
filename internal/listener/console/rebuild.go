package console

import (
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/uuidtypes"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The services check all rights that a rebuild needs, and write the audit log.

// getRebuild answers with a null rebuild if the table has no running or recent one.
func (r *request) getRebuild() (any, error) {
	t, err := r.node.Catalog.Table(r.name)
	if err != nil {
		return nil, err
	}
	owner := t.Lifecycle.Owner
	may := func(op auth.Operation) bool { return owner == "" && r.session.Allowed(op, auth.Topic(t.Name)) }
	mayStart := !r.node.Catalog.IsView(t.ID) && may(auth.Alter) && may(auth.Read) && may(auth.Write)
	answer := object{"owner": owner, "may": object{"start": mayStart, "cancel": may(auth.Alter)}}
	if owner != "" {
		return answer, nil
	}
	answer["rebuild"], err = r.node.Rebuilds.Describe(r.ctx, flightrpc.OnRebuild{Name: t.Name})
	if tableservice.KindOf(err) == tableservice.NotFound {
		err = nil
	}
	return answer, err
}

// decodeRebuild reads the body of the Flight action, whose columns a browser sends as text.
func (r *request) decodeRebuild() (protocol.RebuildIngestion, error) {
	var body struct {
		protocol.RebuildIngestion
		Types string `json:"types"`
		Add   string `json:"add"`
	}
	err := r.decode(&body)
	result := body.RebuildIngestion
	result.Name = r.name
	if err == nil {
		result.Types, err = parseColumns("the new types", body.Types)
	}
	if err == nil {
		result.Add, err = parseColumns("the new columns", body.Add)
	}
	return result, err
}

func (r *request) decodeTableRebuild() (protocol.RebuildTable, error) {
	body, err := r.decodeRebuild()
	if err == nil && (body.Set != nil || body.AllowLoss) {
		err = invalid("set and allow_loss are for the rebuild of an ingestion")
	}
	return body.RebuildTable, err
}

func parseColumns(what, text string) (columns protocol.Schema, err error) {
	if text == "" {
		return columns, nil
	}
	columns.Schema, err = arrowtext.ParseSchema(text)
	if err != nil {
		return columns, invalid("%s: %v", what, err)
	}
	return columns, nil
}

func removesData(shape protocol.Reshape) bool {
	return len(shape.Drop) > 0 || shape.Where != "" || shape.Keep != ""
}

func (r *request) rebuildTable() (any, error) {
	body, err := r.decodeTableRebuild()
	if err == nil && removesData(body.Reshape) {
		err = r.confirmed()
	}
	if err != nil {
		return nil, err
	}
	return r.node.Rebuilds.Start(r.ctx, body)
}

func (r *request) rebuildIngestion() (any, error) {
	body, err := r.decodeRebuild()
	if err == nil && (removesData(body.Reshape) || body.AllowLoss) {
		err = r.confirmed()
	}
	if err != nil {
		return nil, err
	}
	return r.node.Ingestions.Refills.Rebuild(r.ctx, body)
}

// cancelRebuild takes the id of the table that the page showed, so that it cannot end the rebuild of a successor.
func (r *request) cancelRebuild() (any, error) {
	id, err := r.number("table_id", 0, 1<<53)
	if err != nil {
		return nil, err
	}
	return r.node.Rebuilds.Cancel(r.ctx, flightrpc.OnRebuild{Named: r.named(), TableID: uint64(id)})
}

func (r *request) checkTableRebuild() (any, error) {
	body, err := r.decodeTableRebuild()
	if err != nil {
		return nil, err
	}
	return checkAnswer(r.node.Rebuilds.Check(r.ctx, body))
}

func (r *request) checkIngestionRebuild() (any, error) {
	body, err := r.decodeRebuild()
	if err != nil {
		return nil, err
	}
	return checkAnswer(r.node.Ingestions.Refills.CheckRebuild(r.ctx, body))
}

func checkAnswer(check *protocol.RebuildCheck, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return object{
		"columns": uuidtypes.Columns(check.Schema.Schema), "options": check.Options, "rows": check.Rows, "bytes": check.Bytes,
		"reason": check.Reason, "findings": check.Findings, "notes": check.Notes, "left_out": check.LeftOut,
	}, nil
}
