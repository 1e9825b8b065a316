package policy

import (
	"crypto/rand"
	"slices"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// account stands for a user from creation to deletion. A later user of the same name has another account.
type account struct {
	id string // empty if the user was created by a version that stored none
}

// WatchUser returns a function that reports whether the user who has a name now has been deleted, even if the name was given to
// a new user since. If there is no such user, it reports true.
func (s *Store) WatchUser(name string) (deleted func() bool) {
	watched := (*s.accounts.Load())[name]
	return func() bool { return watched == nil || (*s.accounts.Load())[name] != watched }
}

// refreshAccounts follows the credentials. The stored id reveals a deletion that was undone between two refreshes.
func (s *Store) refreshAccounts() {
	var old map[string]*account
	if p := s.accounts.Load(); p != nil {
		old = *p
	}
	ids, accounts := s.userIDs.get(), map[string]*account{}
	for c := range s.Credentials() {
		a := old[c.User]
		if a == nil || a.id != ids[c.User] {
			a = &account{ids[c.User]}
		}
		accounts[c.User] = a
	}
	s.accounts.Store(&accounts)
}

// createdUsers returns a record with a new id for each user to whom a change gives the first credential.
func (s *Store) createdUsers(c auth.Change) (users []userRecord) {
	for _, v := range c.SetCredentials {
		listed := slices.ContainsFunc(users, func(r userRecord) bool { return r.User == v.User })
		if !listed && !s.Credentials().HasUser(v.User) {
			users = append(users, userRecord{v.User, rand.Text()})
		}
	}
	return users
}
