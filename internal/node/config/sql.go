package config

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
)

func sqlKeys() []key {
	enabled := newKey("sql", Bool, "Answer whole SQL in Python child processes; auto does if Flight and the console are only on loopback.",
		func(s *Server, text string) error {
			text = strings.ToLower(text)
			s.SQL.Disabled, s.SQL.Remote = text == "false", text == "true"
			if !slices.Contains([]string{"true", "false", "auto"}, text) {
				return errors.New("expected true, false or auto")
			}
			return nil
		}, func(s *Server) string {
			if s.SQL.Disabled == s.SQL.Remote {
				return "auto"
			}
			return strconv.FormatBool(s.SQL.Remote)
		}, "auto")
	return []key{
		enabled,
		textKey("sql-python", File, func(s *Server) *string { return &s.SQL.Python }, "python3",
			"The Python of SQL workers, with DuckDB and pyarrow; by default that of 'tidemark sql install', if there is one."),
		numberKey("sql-workers", func(s *Server) *int { return &s.SQL.Workers }, sqlpool.DefaultWorkers, 1, "The most SQL workers; further statements wait."),
		sizeKey("sql-memory", func(s *Server) *int64 { return &s.SQL.Memory }, sqlpool.DefaultMemory, sqlpool.MinMemory, math.MaxInt64/4,
			"The memory of each SQL worker, beside memory-limit; less if the container's limit leaves less."),
		durationKey("sql-timeout", func(s *Server) *time.Duration { return &s.SQL.Timeout }, sqlpool.DefaultTimeout, time.Second,
			"How long a statement of a SQL worker may take."),
		disablingKey("postgres-semantics", func(s *Server) *bool { return &s.Tables.DisablePostgresSemantics },
			"Give PostgreSQL clients its results or an error, and not DuckDB's, unless a session sets postgres_semantics."),
	}
}
