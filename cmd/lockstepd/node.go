//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"net"
	"os"
	"sync"
	"syscall"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/cmd/internal/backupfiles"
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/internal/version"
	"lockstep/cmd/lockstepd/internal/adminserver"
	"lockstep/cmd/lockstepd/internal/dev"
	"lockstep/cmd/lockstepd/internal/exitcode"
	"lockstep/cmd/lockstepd/internal/metrics"
	"lockstep/cmd/lockstepd/internal/otlp"
	"lockstep/cmd/lockstepd/internal/report"
	"lockstep/engine"
	"lockstep/gateway/httpapi"
	"lockstep/internal/prose"
	"lockstep/nodes"
	"lockstep/nodes/audit"
	"lockstep/nodes/audit/auditlog"
	"lockstep/nodes/disk"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/peers"
	"lockstep/transport/authn"
	"lockstep/transport/clocks/system"
	"lockstep/transport/proxyproto"
	"lockstep/transport/quic"
	"lockstep/transport/quictcp"
	"lockstep/transport/tcp"
)

// runNode creates a node from its settings and runs it until ctx is canceled.
func runNode(ctx context.Context, loaded *nodeconfig.Loaded, stderr io.Writer) (err error) {
	s, recentLog := &loaded.Settings, new(report.Log)
	level, logOutput := new(slog.LevelVar), io.MultiWriter(recentLog, stderr)
	level.Set(s.Log.Level)
	logger := newLogger(s, level, logOutput)
	identity, err := newIdentity(s, logger)
	if err != nil {
		return err
	}
	// Always log reload results regardless of log.level, since an operator is waiting for them.
	reloader := &configReloader{
		started: loaded, level: level, logger: newLogger(s, slog.LevelInfo, logOutput), badCertificates: identity.FilesUnusable,
	}
	defer onSignal(func() {
		reloader.reload()
		identity.Reload()
	}, syscall.SIGHUP)()
	adminConfig, own, err := adminConfig(s, identity, logger)
	if err != nil {
		return err
	}
	ports, err := listen(s)
	if err != nil {
		return err
	}
	defer ports.Close()
	if warning := s.ListenWarning(); warning != "" {
		logger.Warn(warning)
	}
	directory, err := openDirectory(s, logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, directory.Close()) }()
	cfg := configFor(s, directory)
	files, err := openAudit(s, cfg.Epoch, logger)
	if err != nil {
		return err
	}
	var records audit.Log
	var rejected func(remote string, why error)
	var archiveAudit func()
	if files != nil {
		archiveAudit = files.ArchivePreviousCluster
		defer files.Close() // runs after the node stops; missing records are replayed on restart
		records, rejected = files, func(remote string, why error) {
			files.AddRecord(audit.Record{Action: audit.ActionConnectionRejected, Host: remote, Address: remote, Reason: why.Error()})
		}
	}
	clocks := system.Clocks()
	gate := authn.New(authn.Deps{Credentials: identity.HandshakeCredentials, Logger: logger, OnRejected: rejected})
	transports, with := quictcp.DefaultConfig(s.Transport), quictcp.Deps{Auth: gate, ListenUDP: ports.sockets, TCPSockets: ports}
	transports.TCP.MaxSockets, with.OnSocketLimit = spareDescriptors(transports.TCP.MaxSockets, ports.redis != nil, logger)
	transports.TCP.Proxies = tcp.TrustedProxies{Networks: s.Proxy.From, ReadHeader: proxyproto.ReadHeader}
	network, err := quictcp.New(transports, with)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, network.Close()) }()
	var background sync.WaitGroup
	defer background.Wait()
	following, stop := context.WithCancel(context.Background())
	defer stop()
	background.Go(func() { identity.Watch(following, certificateInterval, network) })
	tracing, flushSpans := otlp.Start(otlp.Node{Name: s.Node, Cluster: s.Cluster, Version: cfg.Version}, logger)
	defer flushSpans()
	seen, err := applied(s)
	if err != nil {
		return err
	}
	measured, stores := metrics.New(s.Alerts.Ignore...), directory.RaftStores()
	stores.Log = measured.Log(stores.Log)
	haltNode := func(reason error) {
		halt(stderr, s.Node, reason, haltCode(reason, free(directory), s.Disk.SegmentSize))
	}
	host := &hostMonitor{node: s.Node}
	host.start(following, s, directory, files != nil, haltNode)
	var reporter *report.Reporter
	node, err := nodes.New(cfg, nodes.Deps{
		Network: network, Stores: stores, Clocks: clocks, Rand: system.Rand(), Logger: logger, TracerProvider: tracing,
		ApplySink: seen, Observer: measured, AuditLog: records, OnCreateCluster: archiveAudit,
		Certificates:   func() *lockstepv1.Certificates { return certificateReport(identity.Current(), gate) },
		FreeDiskBytes:  directory.FreeBytes,
		WriteBugReport: func(w io.Writer) error { return reporter.Write(w) },
		HostProblems:   func() health.Problems { return append(host.problems(), reloader.problems()...) },
		Halt:           haltNode,
	})
	if err != nil {
		return &codedError{exitcode.Config, err}
	}
	node.AddCapacitySource(network.MeasureCapacity)
	watched := adminDeps{node: node, measured: measured, directory: directory, identity: identity, own: own, gate: gate}
	reporter = monitor(loaded, watched, recentLog)
	tuneGC(func() bool { return following.Err() == nil && errors.Is(node.CheckLiveness(), nodes.ErrNotRunning) })
	if heap := heapLimit(); heap < maxHeap {
		logger.Info("scaled client limits to fit the memory limit", "heap_bytes", heap, "connections", cfg.ShareLimits[fairshare.ResourceConnections])
	}
	api := httpapi.New(httpapi.Config{Origins: s.HTTP.Origins}, node, clocks.Mono, logger)
	defer api.Close()
	gate.SetGateway(func(v *authn.GatewayConn) { api.Serve(v) })
	if ports.admin != nil {
		adminConfig.Access.Revoked = node.CheckRevoked
		adminConfig.Track = gate.TrackTLS
		server := adminserver.New(adminConfig, adminHandler(s, watched), logger)
		go func() {
			server.Serve(ports.admin)
			host.report(health.AdminListenerFailed, s.Node+" no longer serves probes and metrics", "restart it")
		}()
		defer server.Close()
	}
	go notify(ctx, node, notifyInterval, logger)
	if s.Backup.Directory != "" {
		schedule, stop := context.WithCancel(ctx)
		defer stop()
		go scheduleOf(s, node, measured, logger).Run(schedule)
	}
	if ports.redis != nil {
		port := redisPort{Redis: s.Redis, address: s.RedisAddress(), listener: ports.redis, gate: gate, limits: transports.TCP, full: with.OnSocketLimit}
		return port.run(ctx, node, host, logger)
	}
	return node.Run(ctx)
}

// configFor returns the node configuration for a data directory.
func configFor(s *nodeconfig.Settings, directory *disk.Directory) nodes.Config {
	cfg := nodeConfig(s)
	cfg.Epoch = directory.Identity().Epoch
	if hasState(directory.RaftStores()) {
		cfg.InitialMembers = nil // the log has the members
	}
	return cfg
}

// hasState reports whether the node has ever joined a cluster. It returns true on a read error, which
// the node reports at startup.
func hasState(stores raftwire.Stores) bool {
	last, err := stores.Log.LastIndex()
	if err != nil || last > 0 {
		return true
	}
	snapshots, err := stores.Snapshots.List()
	return err != nil || len(snapshots) > 0
}

// scheduleOf returns the node's backup schedule. File names include the node ID, so nodes can share a directory.
func scheduleOf(s *nodeconfig.Settings, node *nodes.Node, measured *metrics.Metrics, logger *slog.Logger) *backupfiles.Schedule {
	return &backupfiles.Schedule{
		Directory: s.Backup.Directory, Series: s.Cluster + "-" + s.Node,
		Every: s.Backup.Every, Keep: int(s.Backup.Keep), MinFree: uint64(s.Disk.MinFree), Free: disk.FreeBytes,
		Source: node.Backup, LastArrival: node.HighestOwnedRouteNumber, Logger: logger,
		Epoch: func() uint64 {
			if node.CheckReadiness() != nil {
				return 0
			}
			return node.Status().GetEpoch()
		},
		Report: func(state *lockstepv1.ScheduledBackups) {
			node.SetBackupStatus(state)
			measured.Backups(state)
		},
	}
}

// nodeConfig converts the settings to a nodes.Config.
func nodeConfig(s *nodeconfig.Settings) nodes.Config {
	cfg := nodes.DefaultConfig()
	cfg.Config = s.Raft
	cfg.Node = s.Node
	cfg.Cluster = s.Cluster
	cfg.Federation = s.Federation
	cfg.AlertIgnoredPaths = s.Alerts.Ignore
	cfg.Version = version.Agent("lockstepd")
	cfg.IsDevelopment = os.Getenv(dev.EnvNode) != ""
	if !cfg.IsDevelopment {
		cfg.MinUptimeForInit = peers.MaxRedialInterval
	}
	cfg.ShareLimits = sharesFor(heapLimit())
	cfg.ListenAddress = s.Listen
	cfg.Address = s.AdvertiseAddress()
	cfg.InitialMembers = s.Members
	cfg.Operators = s.Operators
	cfg.StopTimeout = s.Stop.Timeout
	cfg.FirstToken = engine.Token(s.Form.FirstToken)
	cfg.RecordWallTime = true
	return cfg
}

func openDirectory(s *nodeconfig.Settings, logger *slog.Logger) (*disk.Directory, error) {
	if err := checkOwner(s.Data); err != nil {
		return nil, err
	}
	cfg := disk.DefaultConfig()
	cfg.Directory = s.Data
	cfg.Identity = disk.Identity{Cluster: s.Cluster, Node: s.Node} // leave Epoch unset to accept any epoch
	cfg.MinFreeBytes, cfg.SegmentSize = uint64(s.Disk.MinFree), int(s.Disk.SegmentSize)
	directory, err := disk.Open(cfg, logger)
	if err != nil {
		return nil, directoryError(s, err)
	}
	return directory, nil
}

// directoryError annotates a data directory error. If the directory belongs to another node, the
// message warns against deleting it, because it may be the only copy of that node's data.
func directoryError(s *nodeconfig.Settings, err error) error {
	have, unreadable := disk.ReadIdentity(s.Data)
	taken := errors.Is(err, disk.ErrIdentityMismatch) || errors.Is(err, disk.ErrLocked)
	switch {
	case taken && unreadable == nil && (have.Node != s.Node || have.Cluster != s.Cluster):
		return coded(exitcode.Config, "data: %s is the data directory of node %s of cluster %q, but this is node %s of cluster %q: "+
			"check the data, node and cluster options. Do not remove %s unless %s was never used",
			s.Data, have.Node, have.Cluster, s.Node, s.Cluster, s.Data, have.Node)
	case errors.Is(err, disk.ErrLocked):
		return fmt.Errorf("data directory %s: %w: this node is already running, or a command is reading its data", s.Data, disk.ErrLocked)
	case errors.Is(err, fs.ErrPermission):
		return coded(exitcode.Config, "data directory %s: %w; to change its owner: chown -R %s %s",
			s.Data, err, prose.SafeShellArg(userName(os.Geteuid()), "USER"), prose.SafeShellArg(s.Data, "DIR"))
	default:
		return fmt.Errorf("data directory %s: %w", s.Data, err)
	}
}

// ports holds the node's sockets. They are opened first, so that an address conflict is reported
// before any state changes.
type ports struct {
	tcp.SystemSockets
	address string
	udp     net.PacketConn
	tcp     net.Listener
	admin   net.Listener
	redis   net.Listener
}

func listen(s *nodeconfig.Settings) (*ports, error) {
	p := &ports{address: s.Listen}
	var err error
	p.udp, err = quic.ListenUDP(s.Listen)
	if err != nil {
		return nil, portError("listen", s.Listen, err)
	}
	p.tcp, err = p.SystemSockets.Listen(s.Listen)
	if err != nil {
		p.Close()
		return nil, portError("listen", s.Listen+" (TCP)", err)
	}
	p.LocalAddr = p.tcp.Addr().(*net.TCPAddr).AddrPort().Addr().Unmap() // dial from the listen address, as QUIC does
	if s.Admin.Listen != "" {
		p.admin, err = net.Listen("tcp", s.Admin.Listen)
		if err != nil {
			p.Close()
			return nil, portError("admin.listen", s.Admin.Listen, err)
		}
	}
	if s.Redis.Listen != "" {
		p.redis, err = p.SystemSockets.Listen(s.Redis.Listen)
		if err != nil {
			p.Close()
			return nil, portError("redis.listen", s.Redis.Listen, err)
		}
	}
	return p, nil
}

func portError(key, address string, err error) error {
	switch {
	case errors.Is(err, syscall.EADDRNOTAVAIL): // may be temporary while the machine is booting
		return coded(exitcode.Busy,
			"%s: %s is not an address on this machine: choose one listed by `ip address`, or use 0.0.0.0 for all interfaces", key, address)
	case errors.Is(err, syscall.EADDRINUSE):
		return coded(exitcode.Busy,
			"%s: %s is in use by another process: stop that process (find it with `ss -tulpn`), or choose another address", key, address)
	}
	return coded(exitcode.Config, "%s: cannot listen on %s: %w", key, address, err)
}

// sockets returns the UDP socket that was opened at startup if address is the node's listen address.
// Otherwise it opens a new socket.
func (p *ports) sockets(address string) (net.PacketConn, error) {
	if address == p.address && p.udp != nil {
		socket := p.udp
		p.udp = nil
		return socket, nil
	}
	return quic.ListenUDP(address)
}

// Listen returns the TCP listener that was opened at startup if address is the node's listen address.
// Otherwise it opens a new listener.
func (p *ports) Listen(address string) (net.Listener, error) {
	if address == p.address && p.tcp != nil {
		socket := p.tcp
		p.tcp = nil
		return socket, nil
	}
	return p.SystemSockets.Listen(address)
}

// Close closes any sockets that have not been handed over to the transport.
func (p *ports) Close() {
	for _, socket := range []io.Closer{p.udp, p.tcp, p.admin, p.redis} {
		if socket != nil {
			socket.Close()
		}
	}
}

// halt exits immediately, because continuing could violate a safety guarantee.
func halt(stderr io.Writer, node string, reason error, code exitcode.Code) {
	fmt.Fprintf(stderr, "lockstepd: %s has halted: %s\nlockstepd: %s\n", node, reason, advice(code))
	os.Exit(int(code))
}

// free returns the free space on the node's disk.
func free(d *disk.Directory) nodeconfig.Bytes {
	bytes, err := d.FreeBytes()
	if err != nil {
		return nodeconfig.Bytes(math.MaxUint64) // if the free space is unknown, assume there is enough
	}
	return nodeconfig.Bytes(bytes)
}

// haltCode distinguishes disk problems from other reasons to halt. The log store does not report a full disk
// when it fails to allocate a segment, so haltCode also compares the free space with the segment size.
func haltCode(reason error, free, segment nodeconfig.Bytes) exitcode.Code {
	_, store := errors.AsType[*raftwire.StoreError](reason)
	switch code := codeOf(reason); {
	case errors.Is(reason, disk.ErrDataLost):
		return exitcode.Disk
	case code == exitcode.DiskFull, free < segment:
		return exitcode.DiskFull
	case code == exitcode.Disk, store:
		return exitcode.Disk
	default:
		return exitcode.Halted
	}
}

func advice(code exitcode.Code) string {
	switch code { //nolint:exhaustive // the other codes do not mean a halt
	case exitcode.DiskFull:
		return "free some disk space, then restart the node; no acknowledged data is lost"
	case exitcode.Disk:
		return "check the disk and put back any moved files before you restart the node; " +
			"if data is lost, `lockstep status` shows how to continue (docs/troubleshoot/disaster-recovery.md)"
	default:
		return "restart the node; no acknowledged data is lost"
	}
}

// openAudit opens the audit log. It returns nil if audit logging is disabled.
func openAudit(s *nodeconfig.Settings, epoch uint64, logger *slog.Logger) (*auditlog.Log, error) {
	if s.Audit.Size == 0 {
		return nil, nil
	}
	log, err := auditlog.Open(auditlog.Config{
		Node: s.Node, Epoch: epoch, Directory: s.AuditDirectory(),
		MaxTotalBytes: uint64(s.Audit.Size), Retention: s.Audit.Keep, MinFreeBytes: uint64(s.Disk.MinFree),
	}, logger)
	switch {
	case errors.Is(err, fs.ErrPermission), errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return nil, coded(exitcode.Config, "audit.directory: %w (to run without an audit log, set audit.size to 0B)", err)
	case err != nil: // an audit disk failure must not take the node down
		logger.Error("the audit log is disabled until this node restarts", "reason", err)
	}
	return log, nil
}
