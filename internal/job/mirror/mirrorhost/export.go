package mirrorhost

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// exportUsers answers the mirror of another cluster. The answer is empty if the credentials still have the known digest.
func (h *Host) exportUsers(knownDigest string) (*mirrorapi.Response, error) {
	// No ACL can stand in for the setting: whoever may change ACLs or passwords could grant it to themselves.
	if !h.options.ExportUsers {
		return nil, fmt.Errorf("node %d gives out no password hashes: start every node of its cluster with --export-users", h.options.Env.NodeID)
	}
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
		return &mirrorapi.Response{}, nil
	}
	return &mirrorapi.Response{Users: users}, nil
}

func (h *Host) countTables() (count int) {
	for table := range h.options.Meta.View().Tables() {
		if !tablecatalog.IsTopic(table.Name) {
			count++
		}
	}
	return count
}
