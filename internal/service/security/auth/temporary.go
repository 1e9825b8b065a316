package auth

import (
	"crypto/rand"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

const (
	// TemporaryPrefix begins the name of each database that has the temporary tables of a session.
	TemporaryPrefix = "pg_temp_"
	// TemporaryTables is the name that a session must be allowed to create, to have temporary tables.
	TemporaryTables = "pg_temp."
)

var temporaryName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(` + TemporaryPrefix + `(\d{1,10})_([0-9a-f]{8})[0-9a-f]{16})(?:\.|$)`)
})

// Temporary is the database of one session's temporary tables. ACLs on its names do not count: that session has all rights on it,
// and of the others only those that are exempt from ACLs have any.
type Temporary struct {
	Database string
	// Node and Process have the session.
	Node    int32
	Process uint32
}

// NewTemporaryDatabase returns a name that no other session gets.
func NewTemporaryDatabase(node int32, process uint32) string {
	var unique [8]byte
	_, _ = rand.Read(unique[:]) // never fails
	return fmt.Sprintf("%s%d_%08x%x", TemporaryPrefix, node, process, unique)
}

// TemporaryOf takes the name of a database, or the full name of a table.
func TemporaryOf(name string) (_ Temporary, isTemporary bool) {
	if !strings.HasPrefix(name, TemporaryPrefix) {
		return Temporary{}, false
	}
	parts := temporaryName().FindStringSubmatch(name)
	if parts == nil {
		return Temporary{}, false
	}
	node, err := strconv.ParseInt(parts[2], 10, 32)
	process, _ := strconv.ParseUint(parts[3], 16, 32) // it has matched
	return Temporary{Database: parts[1], Node: int32(node), Process: uint32(process)}, err == nil
}

// IsTemporary reports whether [TemporaryOf] finds a database.
func IsTemporary(name string) bool {
	_, isTemporary := TemporaryOf(name)
	return isTemporary
}

// WithTemporary returns a copy of a session, which may be nil, that owns a database from [NewTemporaryDatabase].
func (s *Session) WithTemporary(database string) *Session {
	owner := Session{Principal: Anonymous}
	if s != nil {
		owner = *s
	}
	owner.Temporary = database
	return &owner
}

// isOthersTemporary reports whether a resource is in the temporary database of another session.
func (s *Session) isOthersTemporary(r Resource) bool {
	t, isTemporary := TemporaryOf(r.Name)
	return isTemporary && r.Type == TopicResource && (s == nil || s.Temporary != t.Database)
}

// Lists is [Session.Allowed] for a listing, which has no temporary table of another session, even for a super user.
func (s *Session) Lists(op Operation, r Resource) bool {
	return !s.isOthersTemporary(r) && s.Allowed(op, r)
}
