package laketable

import "github.com/tidemark-io/tidemark/internal/lake/lakefile"

func (r *Reader) prepareFilter() error { return nil }

func (r *Reader) mayMatch(*dataFile, int64, func(id int32) (lakefile.Metrics, bool)) bool {
	return true
}
