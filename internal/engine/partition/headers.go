package partition

import "github.com/tidemark-io/tidemark/batch"

// Headers returns the header of each batch. Of records on disk it reads little else.
func (r Records) Headers() ([]batch.Header, error) {
	if r.memory == nil {
		headers, err := r.regions.Headers()
		return headers, r.failed(err)
	}
	var headers []batch.Header
	for rest := r.memory.batches; len(rest) > 0; {
		b, after, err := batch.Next(rest)
		if err != nil {
			return nil, err
		}
		headers, rest = append(headers, b.Header()), after
	}
	return headers, nil
}
