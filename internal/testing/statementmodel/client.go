package statementmodel

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/assert"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

const (
	parts = 3
	// A client inserts rows while it has fewer than fewRows.
	fewRows = 4
	// forwardedWrite is far longer than a bucket's leader takes to store a batch that a node has passed on before it was killed.
	forwardedWrite = 10 * time.Second
)

// changedNothing matches the errors which promise that their statement has no effect.
var changedNothing = regexp.MustCompile(`No row (of \S+ )?was|Rows stored before that: 0`)

// client runs one statement after the other on a node.
type client struct {
	*model
	table  *table
	owner  int64
	node   Node
	random *rand.Rand
	conn   *pgx.Conn // nil unless it is connected

	// rows are those that it owns, by their ids. If a statement got no answer, the table may have maybe instead, until the next read.
	rows, maybe []row
	isInDoubt   bool
	nextID      int64
}

// statement is some SQL, and its effect on the rows of its client.
type statement struct {
	text  string
	added []row
	// selects and change are nil for an INSERT. change returns false for a row that is deleted.
	selects     func(row) bool
	change      func(row) (row, bool)
	needsWorker bool
	// isOneBatch is set for an INSERT whose rows go to one bucket.
	isOneBatch bool
}

func (s statement) appliedTo(rows []row) (after []row) {
	for _, r := range rows {
		stays := true
		if s.selects != nil && s.selects(r) {
			r, stays = s.change(r)
		}
		if stays {
			after = append(after, r)
		}
	}
	return append(after, s.added...)
}

func (c *client) run(running context.Context) {
	defer c.disconnect()
	for running.Err() == nil && !c.t.Failed() {
		stored, err := c.read(c.table.name)
		if err != nil { // its node may be down
			time.Sleep(pace)
			continue
		}
		c.verify(stored)
		c.execute(c.choose(), stored)
	}
}

// verify compares the client's rows with those of a read. The first read after a lost answer decides the outcome for good.
func (c *client) verify(stored *contents) {
	own := stored.rowsOf(c.owner)
	if len(c.table.options.PartitionBy) > 0 { // otherwise the rows are in the order of their insertion, also after updates
		own = sortedByID(own)
	}
	if c.isInDoubt && slices.Equal(own, c.maybe) {
		c.rows = c.maybe
	}
	c.isInDoubt = false
	assert.Equal(c.t, fmt.Sprint(c.rows), fmt.Sprint(own), "the rows of client %d in %s", c.owner, c.table.name)
}

func (c *client) newRow() row {
	c.nextID++
	return row{id: c.nextID, owner: c.owner, part: c.random.Int64N(parts)}
}

func (c *client) choose() statement {
	name := c.table.name
	if len(c.rows) < fewRows {
		added := []row{c.newRow(), c.newRow(), c.newRow()}
		values := strings.NewReplacer("] [", "), (", "[[", "(", "]]", ")").Replace(fmt.Sprint(added))
		spansPartitions := len(c.table.options.PartitionBy) > 0 && slices.ContainsFunc(added, func(r row) bool { return r.part != added[0].part })
		return statement{text: "insert into " + name + " values " + values, added: added, isOneBatch: !spansPartitions}
	}
	chosen := c.rows[c.random.IntN(len(c.rows))]
	where := fmt.Sprintf(" where owner = %d and id %% 3 = %d", c.owner, chosen.id%3)
	s := statement{selects: func(r row) bool { return r.id%3 == chosen.id%3 }, needsWorker: true}
	remove := func(r row) (row, bool) { return r, false }
	increment := func(r row) (row, bool) {
		r.n++
		return r, true
	}
	switch kind := c.random.IntN(6); {
	case kind < 3 && len(c.table.clients) == 1:
		return statement{text: "truncate " + name, selects: func(row) bool { return true }, change: remove}
	case kind == 0 && c.HasWorkers:
		added := c.newRow()
		s.text = fmt.Sprintf("merge into %s t using (values (%d), (%d)) s (id) on t.owner = %d and t.id = s.id when matched then update set n = t.n + 1 "+
			"when not matched then insert values (s.id, %[4]d, %d, 0)", name, chosen.id, added.id, c.owner, added.part)
		s.selects = func(r row) bool { return r.id == chosen.id }
		s.change = increment
		s.added = []row{added}
	case kind < 2:
		s.text = "delete from " + name + where
		s.change = remove
	case kind < 5:
		s.text = "update " + name + " set n = n + 1" + where
		s.change = increment
	default:
		s.text = fmt.Sprintf("update %s set part = (part + 1) %% %d%s", name, parts, where)
		s.change = func(r row) (row, bool) {
			r.part = (r.part + 1) % parts
			return r, true
		}
	}
	return s
}

func (c *client) execute(s statement, stored *contents) {
	var err error
	if s.needsWorker && !c.HasWorkers {
		err = c.sendComputed(s, stored)
	} else {
		err = c.sendText(s.text)
	}
	switch {
	case err == nil:
		c.rows = s.appliedTo(c.rows)
		if s.selects != nil {
			c.acknowledged.Add(1)
		}
		return
	case flightrpc.HasReason(err, flightrpc.ReasonConflict): // another client came first, and this one reads again
		return
	case errors.Is(err, errNotSent):
		time.Sleep(pace)
		return
	case changedNothing.MatchString(err.Error()):
		c.refused.Add(1)
	default:
		c.unanswered.Add(1)
		c.maybe = s.appliedTo(c.rows)
		c.isInDoubt = true
		// This alone may take effect after a read has missed it. It leaves no record in the metadata, so while it is on its way to
		// its leader or from there to the store, a reader has nothing to wait for.
		if s.isOneBatch && len(c.Nodes) > 1 {
			time.Sleep(forwardedWrite)
		}
	}
	c.t.Logf("%s: %v", s.text, err)
}

var errNotSent = errors.New("the node is down")

func (c *client) sendText(text string) (err error) {
	ctx, cancel := context.WithTimeout(c.ctx, patience)
	defer cancel()
	if c.conn == nil {
		if c.conn, err = pgx.Connect(ctx, "postgres://any@"+c.node.Postgres+"/tidemark?sslmode=disable"); err != nil {
			return errNotSent
		}
	}
	_, err = c.conn.Exec(ctx, text, pgx.QueryExecModeSimpleProtocol)
	assert.NoError(c.t, ctx.Err(), "%s got no answer", text)
	if refusal, isAnswer := errors.AsType[*pgconn.PgError](err); isAnswer {
		assert.NotEqual(c.t, "42", refusal.Code[:2], "%s: %v", text, err) // such as a table that does not exist
	}
	if err != nil {
		c.disconnect()
	}
	return err
}

func (c *client) disconnect() {
	if c.conn != nil {
		_ = c.conn.Close(c.ctx) // it may be broken
		c.conn = nil
	}
}
