package broker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # AlterUserScramCredentials (51): version 0
//
// Sets and deletes credentials. The client sends a salted password, of which only derived keys are stored. One bad item fails all
// items of its user. Deleting the last credential of a user ends that user's sessions, and is refused while the user owns jobs.
//
// Errors of a user: CLUSTER_AUTHORIZATION_FAILED, DUPLICATE_RESOURCE, UNSUPPORTED_SASL_MECHANISM, UNACCEPTABLE_CREDENTIAL,
// RESOURCE_NOT_FOUND, POLICY_VIOLATION.
func alterUserSCRAMCredentialsAPI() api {
	return api{
		key: 51, name: "AlterUserScramCredentials", min: 0, max: 0, served: 0, flexible: 0,
		shape:  shape{list(600, text(), fixed(1)), list(3000, text(), fixed(1+4), blob(), blob())}, // deletions, upsertions
		access: access{inHandler: true},
		handle: decoding(kmsg.NewPtrAlterUserSCRAMCredentialsRequest, (*call).alterUserSCRAMCredentials),
	}
}

func (c *call) alterUserSCRAMCredentials(req *kmsg.AlterUserSCRAMCredentialsRequest) (answer, error) {
	change, errs := c.planCredentials(req)
	stored := c.changePolicy(change)
	resp := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	for _, user := range slices.Sorted(maps.Keys(errs)) {
		err := cmp.Or(errs[user], stored)
		resp.Results = append(resp.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{
			User: user, ErrorCode: codeOf(err), ErrorMessage: message(err),
		})
	}
	return c.reply(resp), nil
}

// planCredentials returns the valid changes, and the first error, or nil, of every user of the request.
func (c *call) planCredentials(req *kmsg.AlterUserSCRAMCredentialsRequest) (change auth.Change, errs map[string]error) {
	denied := c.authorize(auth.Alter, auth.Cluster())
	errs, seen := map[string]error{}, map[auth.CredentialID]bool{}
	note := func(id auth.CredentialID, err error) {
		switch {
		case seen[id]:
			err = errDuplicateCredential
		case id.User == "":
			err = &codedError{codeUnacceptableCredential, "Username must not be empty."}
		case !id.Mechanism.Valid():
			err = &codedError{codeUnsupportedSASLMechanism, "Unknown SCRAM mechanism."}
		}
		errs[id.User], seen[id] = cmp.Or(denied, errs[id.User], err), true
	}
	for _, d := range req.Deletions {
		id := auth.CredentialID{User: d.Name, Mechanism: auth.SCRAM(d.Mechanism)}
		var err error
		if _, exists := c.server.options.Policy.Credentials()[id]; !exists {
			err = errNoCredential
		}
		note(id, err)
		change.DeleteCredentials = append(change.DeleteCredentials, id)
	}
	for _, u := range req.Upsertions {
		id := auth.CredentialID{User: u.Name, Mechanism: auth.SCRAM(u.Mechanism)}
		credential := auth.Credential{CredentialID: id, Iterations: int(u.Iterations), Salt: u.Salt}
		if len(u.SaltedPassword) == id.Mechanism.Hash().Size() { // otherwise Validate misses the keys
			credential = credential.WithSaltedPassword(u.SaltedPassword)
		}
		note(id, withCode(codeUnacceptableCredential, credential.Validate()))
		change.SetCredentials = append(change.SetCredentials, credential)
	}
	for user, err := range errs {
		if err == nil && c.deletesUser(change, user) {
			errs[user] = c.checkOwnsNoJobs(user)
		}
	}
	change.DeleteCredentials = slices.DeleteFunc(change.DeleteCredentials, func(id auth.CredentialID) bool { return errs[id.User] != nil })
	change.SetCredentials = slices.DeleteFunc(change.SetCredentials, func(c auth.Credential) bool { return errs[c.User] != nil })
	return change, errs
}

// deletesUser reports whether a valid change that names a user leaves that one without a credential.
func (c *call) deletesUser(change auth.Change, user string) bool {
	for id := range c.server.options.Policy.Credentials() {
		if id.User == user && !slices.Contains(change.DeleteCredentials, id) {
			return false
		}
	}
	return !slices.ContainsFunc(change.SetCredentials, func(set auth.Credential) bool { return set.User == user })
}

func (c *call) checkOwnsNoJobs(user string) error {
	const maxNamed = 10
	if c.server.options.OwnedJobs == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.conn.ctx, alterTimeout)
	defer cancel()
	owned, err := c.server.options.OwnedJobs(ctx, auth.User(user))
	if err != nil || len(owned) == 0 {
		return err
	}
	if len(owned) > maxNamed {
		owned = append(owned[:maxNamed], fmt.Sprint(len(owned)-maxNamed, " more"))
	}
	return &codedError{codePolicyViolation, fmt.Sprintf("These jobs run with the user's rights, and would stop: %s. Delete them, or take them over with "+
		"'tidemark ingest alter NAME --take-over' or 'tidemark view alter NAME QUERY'.", strings.Join(owned, ", "))}
}
