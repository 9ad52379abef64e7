// Package kubecheck tests the Kubernetes manifest, the Dockerfile and the update script of kv_store without a cluster. It
// is a separate module, because it needs the API types of Kubernetes.
package kubecheck
