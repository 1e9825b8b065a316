package capture

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func problemText(p protocol.CaptureProblem) string {
	if p.SQL == "" {
		return p.Text + "."
	}
	return p.Text + "; an administrator must run: " + p.SQL
}

var errSynchronous = errors.New("synchronous_standby_names has * or tidemark, so commits could wait for the capture as if it were a standby; list the standbys by name")

// serverProblems returns why no slot of a server can be followed.
func serverProblems(s pgsource.Server, user string) (problems []protocol.CaptureProblem) {
	if s.Version < pgsource.MinVersion {
		return []protocol.CaptureProblem{{Text: "a capture needs PostgreSQL 15 or later"}}
	}
	if s.IsStandby {
		return []protocol.CaptureProblem{{Text: "the source is a standby; " + pgsource.StandbyAdvice}}
	}
	if s.WALLevel != "logical" {
		problems = append(problems, protocol.CaptureProblem{
			Text: fmt.Sprintf("wal_level is %s, not logical; changing it takes a restart of PostgreSQL", s.WALLevel), SQL: "ALTER SYSTEM SET wal_level = logical;",
		})
	}
	if pgsource.WouldBeSynchronous(s.Synchronous) {
		problems = append(problems, protocol.CaptureProblem{Text: errSynchronous.Error()})
	}
	if !s.MayEmit {
		problems = append(problems, protocol.CaptureProblem{
			Text: fmt.Sprintf("%s may not call pg_logical_emit_message, which the capture needs for its markers; grant EXECUTE on it", user),
		})
	}
	return problems
}

// checkServers returns the server that is to have the slot.
func (c *connections) checkServers(ctx context.Context) (pgsource.Server, []protocol.CaptureProblem, error) {
	server, err := c.control.Server(ctx)
	if err != nil || c.standby == nil {
		return server, serverProblems(server, c.address.User), err
	}
	server.Synchronous = "" // no commit waits for a stream from a standby
	problems := serverProblems(server, c.address.User)
	server, err = c.standby.Server(ctx)
	switch {
	case server.Version < pgsource.StandbyVersion:
		problems = append(problems, protocol.CaptureProblem{Text: "a standby as the source needs PostgreSQL 16 or later; remove target_session_attrs from the URL"})
	case server.WALLevel != "logical" || !server.HasFeedback:
		problems = append(problems, protocol.CaptureProblem{
			Text: "the standby needs wal_level = logical, and hot_standby_feedback = on so that VACUUM does not invalidate the slot",
		})
	}
	return server, problems, err
}

func serverWarnings(s pgsource.Server) (warnings []string) {
	if !s.BoundsWAL {
		warnings = append(warnings, "the source keeps WAL without limit while the capture is stopped; bound that with "+
			"ALTER SYSTEM SET max_slot_wal_keep_size = '10GB', and then run SELECT pg_reload_conf()")
	}
	if s.Encoding == "SQL_ASCII" {
		warnings = append(warnings, "the database's encoding is SQL_ASCII; a text that is not UTF-8 stops the whole capture")
	}
	return warnings
}

func incompletePublication(name string) protocol.CaptureProblem {
	return protocol.CaptureProblem{
		Text: fmt.Sprintf("the publication %s leaves out some kinds of changes", name),
		SQL:  fmt.Sprintf("ALTER PUBLICATION %s SET (publish = 'insert, update, delete, truncate');", pgsource.Quote(name)),
	}
}

func unpublished(publication string, t *pgsource.Table) protocol.CaptureProblem {
	var names, statements []string
	for _, m := range t.Published() {
		if !m.IsPublished {
			names = append(names, m.String())
			statements = append(statements, pgsource.PublishSQL(publication, m.Relation))
		}
	}
	return protocol.CaptureProblem{Text: fmt.Sprintf("%s is not in the publication %s", names[0], publication), SQL: strings.Join(statements, " ")}
}

func unreachable(err error) error {
	return tableservice.Errorf(tableservice.Precondition, "the server cannot use the source: %v", err)
}

// preflight checks a new definition against its source, and changes nothing there. It fills in the identity, the publication,
// and what the patterns match.
func (s *Service) preflight(ctx context.Context, d *definition, address pgsource.Address, chosen selection) (*protocol.CapturePlan, error) {
	conns := &connections{def: d}
	defer conns.close()
	if err := conns.open(ctx, address); err != nil {
		return nil, unreachable(err)
	}
	server, problems, err := conns.checkServers(ctx)
	if err != nil {
		return nil, unreachable(err)
	}
	plan := &protocol.CapturePlan{Tables: []protocol.CapturedTable{}, Problems: problems, Warnings: serverWarnings(server)}
	if server.Version < pgsource.MinVersion {
		return plan, nil
	}
	if server.FreeSlots < 1 {
		plan.Problems = append(plan.Problems, protocol.CaptureProblem{
			Text: "all replication slots are taken; more take a restart of PostgreSQL", SQL: fmt.Sprintf("ALTER SYSTEM SET max_replication_slots = %d;", server.MaxSlots+1),
		})
	}
	d.Identity, err = identify(ctx, conns.servers.Stream)
	switch {
	case pgsource.LacksRight(err):
		plan.Problems = append(plan.Problems, protocol.CaptureProblem{
			Text: address.User + " may not replicate", SQL: fmt.Sprintf("ALTER ROLE %s REPLICATION;", pgsource.Quote(address.User)),
		})
	case err != nil:
		err = conns.slotConn().ExplainPooler(ctx, err)
		plan.Problems = append(plan.Problems, protocol.CaptureProblem{Text: fmt.Sprintf("the source refuses a connection for replication: %v", err)})
	}
	mayOwn := d.Publication == ""
	if mayOwn {
		d.Publication = sqlName(d.Name)
	}
	catalog, err := conns.control.Catalog(ctx, d.Publication, func(all *pgsource.Listing) (oids []uint32) {
		oids, d.excluded = chosen.chooseFirst(all)
		return oids
	})
	if err != nil {
		return nil, unreachable(err)
	}
	d.excluded.Identity = d.Identity
	d.OwnsPublication = mayOwn && catalog.Publication.OID == 0
	usable := s.planTables(plan, d, catalog, chosen, address.User)
	planPublication(plan, d, catalog.Publication, usable, server.MayCreate)
	planLaterPublishing(plan, d.Publication, catalog.Tables, usable)
	if !server.HasGuard && needsGuard(d.Publication, catalog.Publication, usable) {
		plan.Warnings = append(plan.Warnings, "if a table's primary key is dropped, PostgreSQL refuses its updates until it is unpublished; "+
			"to prevent that, a superuser runs the output of: tidemark capture guard-sql")
	}
	problems, warnings := chosen.unmatched(catalog)
	plan.Problems = append(plan.Problems, problems...)
	plan.Warnings = append(plan.Warnings, warnings...)
	plan.SQL = append(plan.SQL, fmt.Sprintf("SELECT pg_create_logical_replication_slot('%s', 'pgoutput');", d.Slot))
	return plan, nil
}

func identify(ctx context.Context, address pgsource.Address) (string, error) {
	stream, err := pgsource.ConnectReplication(ctx, address)
	if err != nil {
		return "", err
	}
	defer stream.Close()
	system, err := stream.Identify(ctx)
	return system.Identity, err
}

// sqlName returns the name of a capture's publication, with which that of its slot begins.
func sqlName(capture string) string {
	return pgsource.PublicationPrefix + strings.ReplaceAll(strings.ToLower(capture), "-", "_")
}

// planTables returns the tables that may be published.
func (s *Service) planTables(plan *protocol.CapturePlan, d *definition, catalog *pgsource.Catalog, chosen selection, user string) (usable []*pgsource.Table) {
	named := nameTables(d.Database, catalog.Tables)
	d.planned = plannedShapes{}
	for _, name := range slices.Sorted(maps.Keys(named)) {
		source := named[name]
		planned := newShape(source, catalog.Publication, chosen, history{lineage: knownShapes{}.lineageOf(source, catalog.Listing, nil)})
		d.planned.add(planned)
		described := protocol.CapturedTable{Name: name, Source: source.String(), EstimatedRows: source.Rows, LeftOut: planned.leftOut()}
		problem := keyProblem(source)
		switch {
		case problem == nil:
			for _, note := range planned.notes() {
				plan.Warnings = append(plan.Warnings, fmt.Sprintf("in %s, %s", source, note))
			}
		case chosen.tables.names(source.String()):
			plan.Problems = append(plan.Problems, *problem)
		default:
			described.State = protocol.TableSkipped
			described.Reason = problemText(*problem)
			d.Skipped = append(d.Skipped, source.String())
			plan.Warnings = append(plan.Warnings, "skipped until that is changed: "+described.Reason)
			isPrinted := func(sql string) bool { return strings.Contains(sql, problem.SQL) } // as for the table that it inherits from
			if problem.SQL != "" && !slices.ContainsFunc(plan.SkippedSQL, isPrinted) {
				plan.SkippedSQL = append(plan.SkippedSQL, problem.SQL)
			}
		}
		plan.Tables = append(plan.Tables, described)
		if problem != nil {
			continue
		}
		usable = append(usable, source)
		for _, problem := range planned.problems(user, d.SoftDeletes, chosen) {
			if !slices.Contains(plan.Problems, problem) {
				plan.Problems = append(plan.Problems, problem)
			}
		}
		if _, exists := s.o.Meta.View().Table(name); exists && !d.UseExisting {
			plan.Problems = append(plan.Problems, protocol.CaptureProblem{
				Text: fmt.Sprintf("the table %s exists; choose another --database, or make it equal to its source with --use-existing", name),
			})
		}
	}
	return usable
}

// planLaterPublishing completes the SQL for the skipped tables, unless the capture can publish them itself. It follows [planPublication].
func planLaterPublishing(plan *protocol.CapturePlan, publication string, all, usable []*pgsource.Table) {
	createsPublication := len(plan.SQL) > 0
	isNamed := map[uint32]bool{}
	for _, t := range usable {
		for _, m := range t.Published() {
			isNamed[m.OID] = true
		}
	}
	for _, t := range all {
		problem := keyProblem(t)
		if problem == nil || problem.SQL == "" || !slices.ContainsFunc(plan.SkippedSQL, func(sql string) bool { return strings.Contains(sql, problem.SQL) }) {
			continue
		}
		members := t.Members
		if len(members) == 0 {
			members = t.Published()
		}
		for _, m := range members {
			isOurs := createsPublication && m.IsOwned
			if !isNamed[m.OID] && !m.IsPublished && !isOurs {
				plan.SkippedSQL = append(plan.SkippedSQL, pgsource.PublishSQL(publication, m.Relation))
			}
			isNamed[m.OID] = true
		}
	}
}

func planPublication(plan *protocol.CapturePlan, d *definition, publication pgsource.Publication, tables []*pgsource.Table, mayCreate bool) {
	create := pgsource.CreatePublicationSQL(d.Publication, tables...)
	ownsAll := !slices.ContainsFunc(tables, func(t *pgsource.Table) bool { return !t.IsOwned })
	switch {
	case d.OwnsPublication && mayCreate && ownsAll:
		plan.SQL = append(plan.SQL, create)
	case d.OwnsPublication:
		plan.Problems = append(plan.Problems, protocol.CaptureProblem{
			Text: "the user may not create the publication, which takes owning the tables and the right CREATE on the database", SQL: create,
		})
	case publication.OID == 0:
		plan.Problems = append(plan.Problems, protocol.CaptureProblem{Text: "there is no publication " + d.Publication, SQL: create})
	default:
		if !publication.IsComplete {
			plan.Problems = append(plan.Problems, incompletePublication(d.Publication))
		}
		for _, t := range tables {
			for _, m := range t.Published() {
				problem := unpublished(d.Publication, &pgsource.Table{Relation: m.Relation})
				if !m.IsPublished && !slices.Contains(plan.Problems, problem) {
					plan.Problems = append(plan.Problems, problem)
				}
			}
		}
	}
}
