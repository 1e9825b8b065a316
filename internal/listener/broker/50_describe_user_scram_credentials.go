package broker

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # DescribeUserScramCredentials (50): version 0
//
// Lists the mechanisms and iterations of the named users, or of all. Salts and keys are never returned. Super users have the
// tagged field kafkaext.SuperUserTag, which Kafka does not send.
//
// Errors: CLUSTER_AUTHORIZATION_FAILED. Errors of a user: DUPLICATE_RESOURCE, RESOURCE_NOT_FOUND.
func describeUserSCRAMCredentialsAPI() api {
	return api{
		key: 50, name: "DescribeUserScramCredentials", min: 0, max: 0, served: 0, flexible: 0,
		shape:  shape{list(400, text())},
		access: access{cluster: auth.Describe},
		handle: decoding(kmsg.NewPtrDescribeUserSCRAMCredentialsRequest, (*call).describeUserSCRAMCredentials),
	}
}

var (
	errNoCredential        = &codedError{codeResourceNotFound, "The user has no such credential."}
	errDuplicateCredential = &codedError{codeDuplicateResource, "A credential is named twice in the request."}
)

func (c *call) describeUserSCRAMCredentials(req *kmsg.DescribeUserSCRAMCredentialsRequest) (answer, error) {
	credentials := c.server.options.Policy.Credentials()
	mentions := map[string]int{}
	for _, u := range req.Users {
		mentions[u.Name]++
	}
	if len(req.Users) == 0 {
		for id := range credentials {
			mentions[id.User] = 1
		}
	}
	resp := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	for _, user := range slices.Sorted(maps.Keys(mentions)) {
		var err error
		if mentions[user] > 1 {
			err = errDuplicateCredential
		} else if !credentials.HasUser(user) {
			err = errNoCredential
		}
		out := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: user, ErrorCode: codeOf(err), ErrorMessage: message(err)}
		for _, m := range auth.SCRAMs() {
			if found, ok := credentials[auth.CredentialID{User: user, Mechanism: m}]; ok && err == nil {
				out.CredentialInfos = append(out.CredentialInfos, kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{
					Mechanism: int8(m), Iterations: int32(found.Iterations),
				})
			}
		}
		if isSuper := c.server.options.IsSuperUser; err == nil && isSuper != nil && isSuper(auth.User(user)) {
			out.UnknownTags.Set(kafkaext.SuperUserTag, nil)
		}
		resp.Results = append(resp.Results, out)
	}
	return c.reply(resp), nil
}
