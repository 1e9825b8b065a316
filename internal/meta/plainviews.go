package meta

import "strings"

// PlainViewPrefix, followed by a name, is the key of a stored query. From [LevelRelease080] on, such keys and tables share their
// names: a command that would give one name to both is rejected as [TableExists].
const PlainViewPrefix = "tables/plain-views/"

// checkTableName rejects a name that a table or a plain view has.
func (s *State) checkTableName(name string) Result {
	if _, taken := treeGet(s.tableNames, name); taken {
		return reject(TableExists, "table %q exists", name)
	}
	if _, taken := treeGet(s.kv, PlainViewPrefix+name); taken && s.level >= LevelRelease080 {
		return reject(TableExists, "view %q exists", name)
	}
	return Result{}
}

// checkPlainViewKey rejects the key of a plain view that would have the name of a table.
func (s *State) checkPlainViewKey(key string) Result {
	name, isView := strings.CutPrefix(key, PlainViewPrefix)
	if !isView || s.level < LevelRelease080 {
		return Result{}
	}
	if _, taken := treeGet(s.tableNames, name); taken {
		return reject(TableExists, "table %q exists", name)
	}
	return Result{}
}

// freePlainViewNames applies the deletes of plain views early, so that tables can take their names in the same command.
func (t *transition) freePlainViewNames(deletes []DeleteKv) {
	for _, d := range deletes {
		if strings.HasPrefix(d.Key, PlainViewPrefix) {
			d.apply(t) // a rejection comes again with the other deletes
		}
	}
}
