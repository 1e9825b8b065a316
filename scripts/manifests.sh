#!/usr/bin/env bash
# Generates the plain manifests from the Helm chart. Needs helm.
#
#   scripts/manifests.sh [DIRECTORY]
set -euo pipefail
cd "$(dirname "$0")/.."
out=${1:-deploy/kubernetes}

# render FILE SUMMARY [FLAG...]
render() {
	local file=$1 summary=$2
	shift 2
	{
		echo "# $summary"
		echo "# Generated from the Helm chart by scripts/manifests.sh, for the namespace tidemark. Set the image and the store, and first create"
		echo "# the Secrets tidemark-store, tidemark-admin, tidemark-tls and tidemark-etcd, as the manual's page on Kubernetes shows."
		helm template tidemark deploy/helm/tidemark --namespace tidemark --kube-version 1.28.0 \
			--set store=s3://my-bucket,tls.source=secret,admin.secretName=tidemark-admin "$@" | sed '/^# Source: /d; /^$/d'
	} >"$out/$file"
}

render tidemark.yaml "Three secured nodes with volumes, which run etcd themselves."
render diskless.yaml "Three secured nodes that keep topics, groups and transactions in the bucket. Only their etcd has volumes." --set diskless=true
