package meta

// ChangeTables makes several changes of tables and key-value pairs, all of them or none. They apply in the order of the fields.
// Only keys with the [PlainViewPrefix] are deleted first. It needs [LevelRebuild].
//
// Result: the id of the last created table in ID. It is rejected as [ConfigConflict] if an expectation does not hold, as
// [TableExists] if a new name is taken, and otherwise as the first rejected part would be.
type ChangeTables struct {
	ExpectKeys   []ExpectedKey
	ExpectTables []ExpectedTable
	Drop         []DropTable
	// Rename takes all the old names away before it gives the new ones, so tables can exchange theirs.
	Rename []TableName
	Create []CreateTable
	Delete []DeleteKv
	Put    []PutKv
	// Move may be nil.
	Move *MovePartitions
}

// ExpectedKey is the version that a key must be at, where 0 means that it must be absent.
type ExpectedKey struct {
	Key     string
	Version uint64
}

// ExpectedTable is the name, the newest schema version and the number of buckets that a table must have.
type ExpectedTable struct {
	ID      TableID
	Name    string
	Schema  int16
	Buckets int32
}

// Expected describes the table as it is.
func (t *Table) Expected() ExpectedTable {
	return ExpectedTable{ID: t.ID, Name: t.Name, Schema: t.NewestSchema(), Buckets: t.Buckets}
}

// TableName is a new name for a table.
type TableName struct {
	ID   TableID
	Name string
}

// Type returns 45, or 49 with a move.
func (c ChangeTables) Type() uint8 {
	if c.Move != nil {
		return numChangeTablesV2
	}
	return numChangeTables
}

func (c ChangeTables) encode(w *writer) {
	w.count(len(c.ExpectKeys))
	for _, k := range c.ExpectKeys {
		w.str(k.Key)
		w.u64(k.Version)
	}
	w.count(len(c.ExpectTables))
	for _, t := range c.ExpectTables {
		w.u64(uint64(t.ID))
		w.str(t.Name)
		w.i16(t.Schema)
		w.i32(t.Buckets)
	}
	encodeEach(w, c.Drop)
	w.count(len(c.Rename))
	for _, t := range c.Rename {
		w.u64(uint64(t.ID))
		w.str(t.Name)
	}
	encodeEach(w, c.Create)
	encodeEach(w, c.Delete)
	encodeEach(w, c.Put)
	if c.Move != nil {
		c.Move.encode(w)
	}
}

func encodeEach[C Command](w *writer, commands []C) {
	w.count(len(commands))
	for _, c := range commands {
		c.encode(w)
	}
}

// decodeChangeTables gives each count the least size of an item in bytes.
func decodeChangeTables(r *reader, hasMove bool) Command {
	var c ChangeTables
	for range r.count(12) {
		c.ExpectKeys = append(c.ExpectKeys, ExpectedKey{Key: r.str(), Version: r.u64()})
	}
	for range r.count(18) {
		c.ExpectTables = append(c.ExpectTables, ExpectedTable{ID: TableID(r.u64()), Name: r.str(), Schema: r.i16(), Buckets: r.i32()})
	}
	for range r.count(8) {
		c.Drop = append(c.Drop, DropTable{Table: TableID(r.u64())})
	}
	for range r.count(12) {
		c.Rename = append(c.Rename, TableName{ID: TableID(r.u64()), Name: r.str()})
	}
	for range r.count(18) {
		c.Create = append(c.Create, decodeCreateTable(r).(CreateTable))
	}
	for range r.count(4) {
		c.Delete = append(c.Delete, DeleteKv{Key: r.str()})
	}
	for range r.count(8) {
		c.Put = append(c.Put, PutKv{Key: r.str(), Value: r.blob()})
	}
	if hasMove {
		c.Move = decodeMovePartitions(r)
	}
	return c
}

func (c ChangeTables) apply(t *transition) Result {
	if r := c.checkExpected(&t.next); r.Code != OK {
		return r
	}
	trial := &transition{next: t.next}
	trial.freePlainViewNames(c.Delete)
	if r := applyEach(trial, c.Drop); r.Code != OK {
		return r
	}
	if r := trial.renameTables(c.Rename); r.Code != OK {
		return r
	}
	created := applyEach(trial, c.Create)
	if created.Code != OK {
		return created
	}
	if r := applyEach(trial, c.Delete); r.Code != OK {
		return r
	}
	if r := applyEach(trial, c.Put); r.Code != OK {
		return r
	}
	if r := c.Move.apply(trial); r.Code != OK {
		return r
	}
	t.next = trial.next
	return Result{ID: created.ID}
}

// applyEach returns the first rejection, or the last result.
func applyEach[C Command](t *transition, commands []C) (r Result) {
	for _, c := range commands {
		r = c.apply(t)
		if r.Code != OK {
			break
		}
	}
	return r
}

func (c ChangeTables) checkExpected(s *State) Result {
	for _, k := range c.ExpectKeys {
		if present, _ := treeGet(s.kv, k.Key); present.Version != k.Version {
			return reject(ConfigConflict, "the key %q was changed at the same time", k.Key)
		}
	}
	for _, expected := range c.ExpectTables {
		if table, exists := treeGet(s.tables, expected.ID); !exists || table.Expected() != expected {
			return reject(ConfigConflict, "table %q was changed at the same time", expected.Name)
		}
	}
	return Result{}
}

// renameTables leaves the transition half changed after a rejection.
func (t *transition) renameTables(names []TableName) Result {
	for _, n := range names {
		table, r := t.findTable(n.ID)
		if table == nil {
			return r
		}
		if _, named := treeGet(t.next.tableNames, table.Name); !named || !isTableName(n.Name) || t.next.holdsTopic(table) {
			return reject(InvalidArgument, "table %q cannot be renamed to %q", table.Name, n.Name)
		}
		t.next.tableNames = treeRemove(t.next.tableNames, table.Name)
	}
	for _, n := range names {
		if r := t.next.checkTableName(n.Name); r.Code != OK {
			return r
		}
		table, _ := t.findTable(n.ID)
		renamed := *table
		renamed.Name = n.Name
		t.putTable(&renamed)
	}
	return Result{}
}
