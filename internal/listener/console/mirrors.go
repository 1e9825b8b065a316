package console

import "github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"

func (r *request) listMirrors() (any, error) {
	resp, err := mirrorapi.Call(r.ctx, r.kafka, &mirrorapi.Request{Action: mirrorapi.Describe})
	if err != nil {
		return nil, err
	}
	return object{"mirrors": append([]mirrorapi.Mirror{}, resp.Mirrors...)}, nil
}
