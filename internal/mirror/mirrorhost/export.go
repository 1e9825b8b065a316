package mirrorhost

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/mirror/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
)

// exportUsers answers the mirror of another cluster. It returns nil if the credentials still have the known digest.
func (h *Host) exportUsers(knownDigest string) *mirrorapi.Users {
	users := &mirrorapi.Users{}
	for _, c := range h.options.Policy.Credentials() {
		users.Credentials = append(users.Credentials, mirrorapi.Credential{
			User: c.User, Mechanism: int8(c.Mechanism), Iterations: c.Iterations, Salt: c.Salt, StoredKey: c.StoredKey, ServerKey: c.ServerKey,
		})
	}
	slices.SortFunc(users.Credentials, func(a, b mirrorapi.Credential) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Mechanism, b.Mechanism))
	})
	encoded, _ := json.Marshal(users.Credentials) // plain data
	users.Digest = fmt.Sprintf("%x", sha256.Sum256(encoded))
	if users.Digest == knownDigest {
		return nil
	}
	return users
}

func (h *Host) countTables() (count int) {
	for table := range h.options.Meta.View().Tables() {
		if !tablecatalog.IsTopic(table.Name) {
			count++
		}
	}
	return count
}
