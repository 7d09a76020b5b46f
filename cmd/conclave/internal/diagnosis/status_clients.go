package diagnosis

import (
	"fmt"
	"strings"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// troubleCondition returns the warning about clients, with those that were affected most.
func troubleCondition(trouble *conclavepb.ClientTrouble) health.Condition {
	c := health.FromProto(trouble.GetCondition())
	if len(trouble.GetClients()) == 0 {
		c.Message += ". An administrator's status names the clients"
		return c
	}

	var affected []string
	var listed uint64
	for _, client := range trouble.GetClients() {
		name := client.GetAddress()
		if client.GetUser() != "" {
			name = fmt.Sprintf("user %q at %s", client.GetUser(), client.GetAddress())
		}
		affected = append(affected, fmt.Sprintf("%s (%d)", name, client.GetCount()))
		listed += client.GetCount()
	}
	if listed < trouble.GetCount() {
		affected = append(affected, fmt.Sprintf("others (%d)", trouble.GetCount()-listed))
	}

	c.Message += ". Affected: " + strings.Join(affected, ", ")
	return c
}
