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
func runNode(ctx context.Context, nodeCfg *nodeconfig.Config, stderr io.Writer) (err error) {
	s, recentLog := &nodeCfg.Settings, new(report.LogBuffer)
	level, logOutput := new(slog.LevelVar), io.MultiWriter(recentLog, stderr)
	level.Set(s.Log.Level)
	logger := newLogger(s, level, logOutput)
	certReloader, err := newCertReloader(s, logger)
	if err != nil {
		return err
	}
	// Always log reload results regardless of log.level, since an operator is waiting for them.
	reloader := &configReloader{
		startupConfig: nodeCfg, logLevel: level, logger: newLogger(s, slog.LevelInfo, logOutput),
		hasUnusableCertFiles: certReloader.FilesUnusable,
	}
	defer handleSignals(func() {
		reloader.reload()
		certReloader.Reload()
	}, syscall.SIGHUP)()
	adminConfig, adminCert, err := newAdminConfig(s, certReloader, logger)
	if err != nil {
		return err
	}
	ports, err := openSockets(s)
	if err != nil {
		return err
	}
	defer ports.Close()
	if warning := s.LoopbackListenWarning(); warning != "" {
		logger.Warn(warning)
	}
	directory, err := openDataDir(s, logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, directory.Close()) }()
	cfg := nodeConfigForDataDir(s, directory)
	auditLog, err := openAuditLog(s, cfg.Epoch, logger)
	if err != nil {
		return err
	}
	var records audit.Log
	var rejected func(remote string, why error)
	var archiveAudit func()
	if auditLog != nil {
		archiveAudit = auditLog.ArchivePreviousCluster
		defer auditLog.Close() // runs after the node stops; missing records are replayed on restart
		records, rejected = auditLog, func(remote string, why error) {
			auditLog.AddRecord(audit.Record{Action: audit.ActionConnectionRejected, Host: remote, Address: remote, Reason: why.Error()})
		}
	}
	clocks := system.Clocks()
	authenticator := authn.New(authn.Deps{Credentials: certReloader.HandshakeCredentials, Logger: logger, OnRejected: rejected})
	transports := quictcp.DefaultConfig(s.Transport)
	transportDeps := quictcp.Deps{Auth: authenticator, ListenUDP: ports.listenUDP, TCPSockets: ports}
	transports.TCP.MaxSockets, transportDeps.OnSocketLimit = tcpConnectionLimit(transports.TCP.MaxSockets, ports.redisListener != nil, logger)
	transports.TCP.Proxies = tcp.TrustedProxies{Networks: s.Proxy.TrustedNetworks, ReadHeader: proxyproto.ReadHeader}
	network, err := quictcp.New(transports, transportDeps)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, network.Close()) }()
	var background sync.WaitGroup
	defer background.Wait()
	backgroundCtx, stop := context.WithCancel(context.Background())
	defer stop()
	background.Go(func() { certReloader.Watch(backgroundCtx, certPollInterval, network) })
	tracing, flushSpans := otlp.Start(otlp.NodeInfo{Name: s.NodeID, Cluster: s.ClusterName, Version: cfg.Version}, logger)
	defer flushSpans()
	appliedSink, err := newAppliedEntrySink(s)
	if err != nil {
		return err
	}
	nodeMetrics, stores := metrics.New(s.Alerts.IgnoredPaths...), directory.RaftStores()
	stores.Log = nodeMetrics.InstrumentLogStore(stores.Log)
	haltNode := func(reason error) {
		haltProcess(stderr, s.NodeID, reason, haltExitCode(reason, freeDiskSpace(directory), s.Disk.SegmentSize))
	}
	host := &hostMonitor{nodeID: s.NodeID}
	host.start(backgroundCtx, s, directory, auditLog != nil, haltNode)
	var reporter *report.Reporter
	node, err := nodes.New(cfg, nodes.Deps{
		Network: network, Stores: stores, Clocks: clocks, Rand: system.Rand(), Logger: logger, TracerProvider: tracing,
		ApplySink: appliedSink, Observer: nodeMetrics, AuditLog: records, OnCreateCluster: archiveAudit,
		Certificates:   func() *lockstepv1.Certificates { return buildCertificateStatus(certReloader.Current(), authenticator) },
		FreeDiskBytes:  directory.FreeBytes,
		WriteBugReport: func(w io.Writer) error { return reporter.Write(w) },
		HostProblems:   func() health.Problems { return append(host.currentProblems(), reloader.currentProblems()...) },
		Halt:           haltNode,
	})
	if err != nil {
		return &exitCodeError{exitcode.InvalidConfig, err}
	}
	node.AddCapacitySource(network.MeasureCapacity)
	deps := adminDeps{
		node: node, metrics: nodeMetrics, dataDir: directory, certReloader: certReloader, adminCert: adminCert, authenticator: authenticator,
	}
	reporter = setUpMonitoring(nodeCfg, deps, recentLog)
	tuneGC(func() bool { return backgroundCtx.Err() == nil && errors.Is(node.CheckLiveness(), nodes.ErrNotRunning) })
	if heap := softHeapLimit(); heap < maxHeapBytes {
		logger.Info("scaled client limits to fit the memory limit", "heap_bytes", heap, "connections",
			cfg.FairShareLimits[fairshare.ResourceConnections])
	}
	api := httpapi.New(httpapi.Config{AllowedOrigins: s.HTTP.AllowedOrigins}, node, clocks.Mono, logger)
	defer api.Close()
	authenticator.SetGatewayHandler(func(v *authn.GatewayConn) { api.Serve(v) })
	if ports.adminListener != nil {
		adminConfig.Access.CheckRevocation = node.CheckCertificateRevoked
		adminConfig.MonitorClientCert = authenticator.TrackTLSConn
		server := adminserver.New(adminConfig, newAdminHandler(s, deps), logger)
		go func() {
			server.Serve(ports.adminListener)
			host.addPermanentProblem(health.AdminListenerFailed, s.NodeID+" no longer serves probes and metrics", "restart it")
		}()
		defer server.Close()
	}
	go notifySystemd(ctx, node, systemdNotifyInterval, logger)
	if s.Backup.Directory != "" {
		schedule, stop := context.WithCancel(ctx)
		defer stop()
		go newBackupScheduler(s, node, nodeMetrics, logger).Run(schedule)
	}
	if ports.redisListener != nil {
		port := redisListener{
			Redis: s.Redis, advertiseAddress: s.RedisAdvertiseAddress(), listener: ports.redisListener,
			authenticator: authenticator, tcpConfig: transports.TCP, onConnectionLimit: transportDeps.OnSocketLimit,
		}
		return port.serveWithNode(ctx, node, host, logger)
	}
	return node.Run(ctx)
}

func nodeConfigForDataDir(s *nodeconfig.Settings, directory *disk.Directory) nodes.Config {
	cfg := nodeConfigFromSettings(s)
	cfg.Epoch = directory.Identity().Epoch
	if hasRaftState(directory.RaftStores()) {
		cfg.InitialMembers = nil // the log has the members
	}
	return cfg
}

// hasRaftState reports whether the node has ever joined a cluster. It returns true on a read error, which
// the node reports at startup.
func hasRaftState(stores raftwire.Stores) bool {
	last, err := stores.Log.LastIndex()
	if err != nil || last > 0 {
		return true
	}
	snapshots, err := stores.Snapshots.List()
	return err != nil || len(snapshots) > 0
}

// newBackupScheduler returns the node's backup schedule. File names include the node ID, so nodes
// can share a directory.
func newBackupScheduler(
	s *nodeconfig.Settings, node *nodes.Node, nodeMetrics *metrics.Metrics, logger *slog.Logger,
) *backupfiles.Scheduler {
	return &backupfiles.Scheduler{
		Directory: s.Backup.Directory, SeriesName: s.ClusterName + "-" + s.NodeID,
		Interval: s.Backup.Interval, MaxBackups: int(s.Backup.MaxBackups), MinFreeBytes: uint64(s.Disk.MinFreeSpace), FreeBytes: disk.FreeBytes,
		WriteBackup: node.Backup, LastIncomingMoveToken: node.HighestOwnedRouteVersion, Logger: logger,
		CurrentEpoch: func() uint64 {
			if node.CheckReadiness() != nil {
				return 0
			}
			return node.Status().GetEpoch()
		},
		OnStatus: func(state *lockstepv1.ScheduledBackups) {
			node.SetBackupStatus(state)
			nodeMetrics.SetBackupStatus(state)
		},
	}
}

func nodeConfigFromSettings(s *nodeconfig.Settings) nodes.Config {
	cfg := nodes.DefaultConfig()
	cfg.Config = s.Raft
	cfg.Node = s.NodeID
	cfg.Cluster = s.ClusterName
	cfg.Federation = s.FederationName
	cfg.AlertIgnoredPaths = s.Alerts.IgnoredPaths
	cfg.Version = version.UserAgent("lockstepd")
	cfg.IsDevelopment = os.Getenv(dev.NodeEnvVar) != ""
	if !cfg.IsDevelopment {
		cfg.PeerContactDelay = peers.MaxRedialInterval
	}
	cfg.FairShareLimits = clientLimitsForHeap(softHeapLimit())
	cfg.ListenAddress = s.Listen
	cfg.Address = s.AdvertiseAddress()
	cfg.InitialMembers = s.Members
	cfg.OperatorPrincipals = s.Operators
	cfg.StopTimeout = s.Shutdown.Timeout
	cfg.FirstToken = engine.Token(s.Bootstrap.FirstToken)
	cfg.RecordWallTime = true
	return cfg
}

func openDataDir(s *nodeconfig.Settings, logger *slog.Logger) (*disk.Directory, error) {
	if err := checkDataDirOwner(s.DataDir); err != nil {
		return nil, err
	}
	cfg := disk.DefaultConfig()
	cfg.Directory = s.DataDir
	cfg.Identity = disk.Identity{Cluster: s.ClusterName, Node: s.NodeID} // leave Epoch unset to accept any epoch
	cfg.MinFreeBytes, cfg.SegmentSize = uint64(s.Disk.MinFreeSpace), int(s.Disk.SegmentSize)
	directory, err := disk.Open(cfg, logger)
	if err != nil {
		return nil, annotateDataDirError(s, err)
	}
	return directory, nil
}

// annotateDataDirError annotates a data directory error. If the directory belongs to another node, the
// message warns against deleting it, because it may be the only copy of that node's data.
func annotateDataDirError(s *nodeconfig.Settings, err error) error {
	stored, readErr := disk.ReadIdentity(s.DataDir)
	taken := errors.Is(err, disk.ErrIdentityMismatch) || errors.Is(err, disk.ErrLocked)
	switch {
	case taken && readErr == nil && (stored.Node != s.NodeID || stored.Cluster != s.ClusterName):
		return exitErrorf(exitcode.InvalidConfig, "data: %s is the data directory of node %s of cluster %q, but this is node %s of cluster %q: "+
			"check the data, node and cluster options. Do not remove %s unless %s was never used",
			s.DataDir, stored.Node, stored.Cluster, s.NodeID, s.ClusterName, s.DataDir, stored.Node)
	case errors.Is(err, disk.ErrLocked):
		return fmt.Errorf("data directory %s: %w: this node is already running, or a command is reading its data", s.DataDir, disk.ErrLocked)
	case errors.Is(err, fs.ErrPermission):
		return exitErrorf(exitcode.InvalidConfig, "data directory %s: %w; to change its owner: chown -R %s %s",
			s.DataDir, err, prose.SafeShellArg(userName(os.Geteuid()), "USER"), prose.SafeShellArg(s.DataDir, "DIR"))
	default:
		return fmt.Errorf("data directory %s: %w", s.DataDir, err)
	}
}

// nodeSockets holds the node's sockets. They are opened first, so that an address conflict is reported
// before any state changes.
type nodeSockets struct {
	tcp.SystemSockets
	listenAddress string
	udpConn       net.PacketConn
	tcpListener   net.Listener
	adminListener net.Listener
	redisListener net.Listener
}

func openSockets(s *nodeconfig.Settings) (*nodeSockets, error) {
	p := &nodeSockets{listenAddress: s.Listen}
	var err error
	p.udpConn, err = quic.ListenUDP(s.Listen)
	if err != nil {
		return nil, annotateListenError("listen", s.Listen, err)
	}
	p.tcpListener, err = p.SystemSockets.Listen(s.Listen)
	if err != nil {
		p.Close()
		return nil, annotateListenError("listen", s.Listen+" (TCP)", err)
	}
	p.LocalAddr = p.tcpListener.Addr().(*net.TCPAddr).AddrPort().Addr().Unmap() // dial from the listen address, as QUIC does
	if s.Admin.ListenAddress != "" {
		p.adminListener, err = net.Listen("tcp", s.Admin.ListenAddress)
		if err != nil {
			p.Close()
			return nil, annotateListenError("admin.listen", s.Admin.ListenAddress, err)
		}
	}
	if s.Redis.ListenAddress != "" {
		p.redisListener, err = p.SystemSockets.Listen(s.Redis.ListenAddress)
		if err != nil {
			p.Close()
			return nil, annotateListenError("redis.listen", s.Redis.ListenAddress, err)
		}
	}
	return p, nil
}

func annotateListenError(key, address string, err error) error {
	switch {
	case errors.Is(err, syscall.EADDRNOTAVAIL): // may be temporary while the machine is booting
		return exitErrorf(exitcode.ResourceBusy,
			"%s: %s is not an address on this machine: choose one listed by `ip address`, or use 0.0.0.0 for all interfaces", key, address)
	case errors.Is(err, syscall.EADDRINUSE):
		return exitErrorf(exitcode.ResourceBusy,
			"%s: %s is in use by another process: stop that process (find it with `ss -tulpn`), or choose another address", key, address)
	}
	return exitErrorf(exitcode.InvalidConfig, "%s: cannot listen on %s: %w", key, address, err)
}

// listenUDP returns the UDP socket that was opened at startup if address is the node's listen address.
// Otherwise it opens a new socket.
func (s *nodeSockets) listenUDP(address string) (net.PacketConn, error) {
	if address == s.listenAddress && s.udpConn != nil {
		socket := s.udpConn
		s.udpConn = nil
		return socket, nil
	}
	return quic.ListenUDP(address)
}

// Listen returns the TCP listener that was opened at startup if address is the node's listen address.
// Otherwise it opens a new listener.
func (s *nodeSockets) Listen(address string) (net.Listener, error) {
	if address == s.listenAddress && s.tcpListener != nil {
		socket := s.tcpListener
		s.tcpListener = nil
		return socket, nil
	}
	return s.SystemSockets.Listen(address)
}

// Close closes any sockets that have not been handed over to the transport.
func (s *nodeSockets) Close() {
	for _, socket := range []io.Closer{s.udpConn, s.tcpListener, s.adminListener, s.redisListener} {
		if socket != nil {
			socket.Close()
		}
	}
}

// haltProcess exits immediately, because continuing could violate a safety guarantee.
func haltProcess(stderr io.Writer, node string, reason error, code exitcode.Code) {
	fmt.Fprintf(stderr, "lockstepd: %s has halted: %s\nlockstepd: %s\n", node, reason, adviceAfterHalt(code))
	os.Exit(int(code))
}

func freeDiskSpace(d *disk.Directory) nodeconfig.ByteSize {
	bytes, err := d.FreeBytes()
	if err != nil {
		return nodeconfig.ByteSize(math.MaxUint64) // if the free space is unknown, assume there is enough
	}
	return nodeconfig.ByteSize(bytes)
}

// haltExitCode distinguishes disk problems from other reasons to halt. The log store does not report a full disk
// when it fails to allocate a segment, so haltExitCode also compares the free space with the segment size.
func haltExitCode(reason error, free, segment nodeconfig.ByteSize) exitcode.Code {
	_, isStoreError := errors.AsType[*raftwire.StoreError](reason)
	switch code := exitCodeForError(reason); {
	case errors.Is(reason, disk.ErrDataLost):
		return exitcode.DiskFailure
	case code == exitcode.DiskFull, free < segment:
		return exitcode.DiskFull
	case code == exitcode.DiskFailure, isStoreError:
		return exitcode.DiskFailure
	default:
		return exitcode.Halted
	}
}

func adviceAfterHalt(code exitcode.Code) string {
	switch code { //nolint:exhaustive // the other codes do not mean a halt
	case exitcode.DiskFull:
		return "free some disk space, then restart the node; no acknowledged data is lost"
	case exitcode.DiskFailure:
		return "check the disk and put back any moved files before you restart the node; " +
			"if data is lost, `lockstep status` shows how to continue (docs/troubleshoot/disaster-recovery.md)"
	default:
		return "restart the node; no acknowledged data is lost"
	}
}

// openAuditLog opens the audit log. It returns nil if audit logging is disabled.
func openAuditLog(s *nodeconfig.Settings, epoch uint64, logger *slog.Logger) (*auditlog.Log, error) {
	if s.Audit.MaxSize == 0 {
		return nil, nil
	}
	log, err := auditlog.Open(auditlog.Config{
		Node: s.NodeID, Epoch: epoch, Directory: s.AuditDirectory(),
		MaxTotalBytes: uint64(s.Audit.MaxSize), Retention: s.Audit.Retention, MinFreeBytes: uint64(s.Disk.MinFreeSpace),
	}, logger)
	switch {
	case errors.Is(err, fs.ErrPermission), errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return nil, exitErrorf(exitcode.InvalidConfig, "audit.directory: %w (to run without an audit log, set audit.size to 0B)", err)
	case err != nil: // an audit disk failure must not take the node down
		logger.Error("the audit log is disabled until this node restarts", "reason", err)
	}
	return log, nil
}
