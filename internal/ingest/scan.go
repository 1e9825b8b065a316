package ingest

import "github.com/tidemark-io/tidemark/internal/ingest/rowscan"

type visitor = rowscan.Visitor

var (
	scan          = rowscan.Bucket
	appendRecords = rowscan.AppendRecords
)
