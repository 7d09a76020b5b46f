package grpcserver

import "golang.org/x/net/http2"

// initialWindow is the size of every window before anybody changes it (RFC 9113, 6.9.2).
const initialWindow = 65535

// maxWindow is the largest size of a window (RFC 9113, 6.9.1).
const maxWindow = 1<<31 - 1

// handleSettings applies and acknowledges the client's settings. c.mu is held.
func (c *conn) handleSettings(f *http2.SettingsFrame) error {
	if f.IsAck() {
		return nil
	}
	if err := f.ForeachSetting(c.applySetting); err != nil {
		return err
	}
	return c.framer.WriteSettingsAck()
}

// applySetting applies one of the client's settings. c.mu is held.
func (c *conn) applySetting(s http2.Setting) error {
	if err := s.Valid(); err != nil {
		return err
	}

	switch s.ID {
	case http2.SettingInitialWindowSize:
		// The change also applies to the streams that are already open (RFC 9113, 6.9.2).
		delta := int64(s.Val) - c.initialSendWindow
		c.initialSendWindow = int64(s.Val)
		for _, call := range c.calls {
			if call.window += delta; call.window > maxWindow {
				return http2.ConnectionError(http2.ErrCodeFlowControl)
			}
		}
	case http2.SettingMaxFrameSize:
		c.maxFrameSize = int(s.Val)
	case http2.SettingHeaderTableSize:
		c.headerEncoder.limitTable(s.Val)
	}
	return nil
}

// handleWindowUpdate lets more data through to the client. c.mu is held.
func (c *conn) handleWindowUpdate(f *http2.WindowUpdateFrame) error {
	if f.StreamID > c.lastStreamID {
		return protocolError(f, notOpened)
	}
	if f.StreamID == 0 {
		if c.window += int64(f.Increment); c.window > maxWindow {
			return http2.ConnectionError(http2.ErrCodeFlowControl)
		}
	} else if call := c.calls[f.StreamID]; call != nil {
		if call.window += int64(f.Increment); call.window > maxWindow {
			return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeFlowControl}
		}
	}
	return nil
}
