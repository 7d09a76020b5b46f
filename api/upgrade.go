package api

import (
	"context"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// upgradeService is conclave's own Upgrade service.
type upgradeService struct {
	conclavepb.UnimplementedUpgradeServer
	backend UpgradeBackend
}

func (s *upgradeService) Status(ctx context.Context, _ *conclavepb.UpgradeStatusRequest) (*conclavepb.UpgradeStatusResponse, error) {
	return s.backend.UpgradeStatus(ctx)
}

// Finish activates the highest feature level that all members support.
func (s *upgradeService) Finish(ctx context.Context, _ *conclavepb.UpgradeFinishRequest) (*conclavepb.UpgradeStatusResponse, error) {
	return s.backend.FinishUpgrade(ctx)
}
