// Package security tests TLS, SASL, ACLs and quotas with real clients, and against Apache Kafka.
package security
