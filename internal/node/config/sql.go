package config

import (
	"errors"
	"math"
	"slices"
	"strings"
	"time"
)

// SQL holds the keys of the workers that answer whole SQL.
type SQL struct {
	Enabled string        // sql: true, false or auto
	Python  string        // sql-python
	Workers int32         // sql-workers
	Memory  int64         // sql-memory, in bytes
	Timeout time.Duration // sql-timeout

	PostgresSemantics bool // postgres-semantics
}

func sqlKeys() []key {
	enabled := newKey("sql", Bool, "Answer whole SQL in Python child processes; auto does if Flight and the console are only on loopback.",
		func(s *Server, text string) error {
			s.SQL.Enabled = strings.ToLower(text)
			if !slices.Contains([]string{"true", "false", "auto"}, s.SQL.Enabled) {
				return errors.New("expected true, false or auto")
			}
			return nil
		}, func(s *Server) string { return s.SQL.Enabled }, "auto")
	return []key{
		enabled,
		textKey("sql-python", File, func(s *Server) *string { return &s.SQL.Python }, "python3",
			"The Python of SQL workers, with DuckDB and pyarrow; by default that of 'tidemark sql install', if there is one."),
		numberKey("sql-workers", func(s *Server) *int32 { return &s.SQL.Workers }, 4, 1, "The most SQL workers; further statements wait."),
		sizeKey("sql-memory", func(s *Server) *int64 { return &s.SQL.Memory }, 2<<30, 256<<20, math.MaxInt64/4,
			"The memory of each SQL worker, beside memory-limit; less if the container's limit leaves less."),
		durationKey("sql-timeout", func(s *Server) *time.Duration { return &s.SQL.Timeout }, 10*time.Minute, time.Second,
			"How long a statement of a SQL worker may take."),
		boolKey("postgres-semantics", func(s *Server) *bool { return &s.SQL.PostgresSemantics }, false,
			"Give PostgreSQL clients its integer division and order of nulls, unless a session sets postgres_semantics."),
	}
}
