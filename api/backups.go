package api

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// backupsService is conclave's own Backups service.
type backupsService struct {
	conclavepb.UnimplementedBackupsServer
	take func(context.Context) (*conclavepb.TakeBackupResponse, error)
}

func (s *backupsService) Take(ctx context.Context, _ *conclavepb.TakeBackupRequest) (*conclavepb.TakeBackupResponse, error) {
	if s.take == nil {
		return nil, status.Error(codes.FailedPrecondition, `this member has no --backup-to; to save a snapshot to a file, run "conclave snapshot save FILE"`)
	}
	return s.take(ctx)
}
