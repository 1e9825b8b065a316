package clusterfiles

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

const adminUser = "admin"

func newProfile(password string) string {
	return fmt.Sprintf(`# An administrator of the cluster, for --command-config of tidemark and of Kafka's tools.
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s";
`, adminUser, password)
}

// addProfile adds the administrator's profile with the current nodes and authorities. The authorities are inside it, so that it
// works from any directory.
func addProfile(out *changes, profile string, nodes []node, trusted []*x509.Certificate) {
	var servers []string
	for _, n := range nodes {
		servers = append(servers, n.kafka)
	}
	profile = setProperty(profile, "bootstrap.servers", strings.Join(servers, ","))
	if trusted != nil {
		authorities := encodeCertificates(trusted...)
		out.add(caFile, authorities)
		profile = setProperty(profile, "ssl.truststore.type", "PEM")
		profile = setProperty(profile, "ssl.truststore.certificates", strings.ReplaceAll(string(authorities), "\n", `\n`))
	}
	out.add(profileFile, []byte(profile))
}

// updateProfile keeps the rest of the profile, such as a changed password. It does nothing if the profile was moved away.
func updateProfile(out *changes, dir string, nodes []node, trusted []*x509.Certificate) error {
	file := filepath.Join(dir, profileFile)
	if !exists(file) {
		if trusted != nil {
			out.add(caFile, encodeCertificates(trusted...))
		}
		return nil
	}
	profile, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	addProfile(out, string(profile), nodes, trusted)
	return nil
}

func setProperty(profile, name, value string) string {
	entry := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(name) + `\s*=(.*\\\r?\n)*.*$`)
	if entry.MatchString(profile) {
		return entry.ReplaceAllLiteralString(profile, name+"="+value)
	}
	return strings.TrimRight(profile, "\n") + "\n" + name + "=" + value + "\n"
}
