// Package alerts tests the shipped alerts with a real Prometheus and real faults:
//
//   - Whenever conclave status stays worse than Healthy, an alert fires, and it clears after the repair.
//   - None fires for a healthy cluster, routine maintenance, or a real etcd.
//
// Each scenario has its own cluster and job, and all run at once. Prometheus loads deploy/monitoring/alerts.yaml with
// shorter durations; see faster. The test mounts file systems and changes the firewall, so it needs root and a network
// namespace of its own:
//
//	make alerts                               # about eight minutes
//	make alerts SCENARIOS=TestAlerts/isolated
//
// The package must know a member only as an operator does. Its goroutines end with their scenario.
package alerts
