package console

import (
	"github.com/tidemark-io/tidemark/internal/arrow/uuidtypes"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The service checks the rights on an ingestion's topic and table, which its name does not tell, and writes the audit log.

func (r *request) listIngestions() (any, error) { return r.node.Ingestions.List(r.ctx, struct{}{}) }

func (r *request) getIngestion() (any, error) {
	return r.node.Ingestions.Describe(r.ctx, protocol.Named{Name: r.name})
}

func (r *request) createIngestion() (any, error) {
	var body protocol.CreateIngestion
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	body.Name = r.name
	return r.node.Ingestions.Create(r.ctx, body)
}

func (r *request) checkIngestion() (any, error) {
	var body protocol.CreateIngestion
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	body.Name = r.name
	check, err := r.node.Ingestions.Check(r.ctx, body)
	if err != nil {
		return nil, err
	}
	answer := object{"topics": check.Topics, "warning": check.Warning}
	if check.NewTable != nil {
		answer["columns"] = uuidtypes.Columns(check.NewTable.Schema.Schema)
		answer["options"] = check.NewTable.Options
	}
	return answer, nil
}

func (r *request) pauseIngestion() (any, error) {
	if err := r.decode(&struct{}{}); err != nil {
		return nil, err
	}
	return r.node.Ingestions.Pause(r.ctx, protocol.Named{Name: r.name})
}

func (r *request) resumeIngestion() (any, error) {
	var body struct {
		Skip bool `json:"skip"`
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	return r.node.Ingestions.Resume(r.ctx, protocol.ResumeIngestion{Named: protocol.Named{Name: r.name}, Skip: body.Skip})
}

func (r *request) alterIngestion() (any, error) {
	var body protocol.AlterIngestion
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	body.Name = r.name
	return r.node.Ingestions.Alter(r.ctx, body)
}

func (r *request) replayIngestion() (any, error) {
	if err := r.decode(&struct{}{}); err != nil {
		return nil, err
	}
	return r.node.Ingestions.Replay(r.ctx, protocol.Named{Name: r.name})
}

func (r *request) deleteIngestion() (any, error) {
	if err := r.confirmed(); err != nil {
		return nil, err
	}
	return r.node.Ingestions.Delete(r.ctx, protocol.Named{Name: r.name})
}
