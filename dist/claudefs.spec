# SPDX-License-Identifier: MIT
# dist/README.md says how to build these packages.

Name:           claudefs
Version:        0.1.0
Release:        1%{?dist}
Summary:        Distributed POSIX file system
License:        MIT
Source0:        %{name}-%{version}.tar.gz
ExclusiveArch:  x86_64 aarch64
BuildRequires:  (gcc >= 16 or clang >= 22) meson python3 systemd-rpm-macros systemtap-sdt-devel
BuildRequires:  pkgconfig(blkid) pkgconfig(cmocka) pkgconfig(jansson) pkgconfig(libcurl) pkgconfig(libfabric) pkgconfig(libisal)
BuildRequires:  pkgconfig(liblz4) pkgconfig(liburing) pkgconfig(libxxhash) pkgconfig(libzstd) pkgconfig(openssl)
BuildRequires:  pkgconfig(krb5-gssapi) pkgconfig(libtirpc) rpcgen cpp

%description
ClaudeFS joins the disks of several machines into one file system.

%package common
Summary:        Distributed POSIX file system: command-line tool
Requires:       libcurl

%description common
The tool claudefs administers a cluster, and copies files into and out of it.

%package client
Summary:        Distributed POSIX file system: mount helper
Requires:       %{name}-common = %{version}-%{release}
Requires:       fuse3

%description client
This package lets mount(8), /etc/fstab and ordinary users mount a cluster.

%package csi
Summary:        Distributed POSIX file system: CSI plugin
Requires:       %{name}-common = %{version}-%{release}
Requires:       python3 >= 3.9, python3-grpcio, python3-protobuf, protobuf-compiler, util-linux

%description csi
The plugin that gives volumes to Kubernetes, for its container image.

%package nfs
Summary:        Distributed POSIX file system: NFS gateway
Requires:       %{name}-common = %{version}-%{release}

%description nfs
The gateway claudefs-nfs and its systemd service, by which any client of
NFS 3 or 4 mounts a cluster. No gateway runs before the service is enabled.

%package server
Summary:        Distributed POSIX file system: server
Requires:       %{name}-common = %{version}-%{release}

%description server
The server claudefsd and its systemd service. No server runs before
"claudefs init" or "claudefs join".

%package -n libclaudefs
Summary:        Distributed POSIX file system: shared library
Recommends:     libcurl

%description -n libclaudefs
The library by which programs use a cluster without a mount.

%package -n libclaudefs-devel
Summary:        Distributed POSIX file system: development files
Requires:       libclaudefs%{?_isa} = %{version}-%{release}

%description -n libclaudefs-devel
The header, the man pages and the examples of libclaudefs.

%prep
%setup -q

# Only the programs, the library and the man pages: the tests need root, FUSE and an hour.
%build
%set_build_flags
CC=$(unset CC; tools/compiler) meson setup build --buildtype=plain --prefix=%{_prefix} --sbindir=%{_sbindir} --libdir=%{_libdir} \
    -Dwerror=false -Db_pie=true -Dmount_helper_dir=%{_sbindir}
ninja -C build %{?_smp_mflags} src/cmd/claudefs src/cmd/claudefsd src/cmd/claudefs-nfs libclaudefs preload man

%install
meson install -C build --no-rebuild --destdir %{buildroot}

# The data stay, and an upgrade restarts no server.
%preun server
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl stop 'claudefsd@*.service' || :
fi

%preun nfs
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now claudefs-nfs.service || :
fi

%files common
%license LICENSE
%doc README.md docs/limits.md docs/setup.md docs/mount.md docs/operation.md docs/volumes.md
%{_bindir}/claudefs
%{_prefix}/lib/systemd/system/claudefs-unsent.service
%{_prefix}/lib/systemd/system/multi-user.target.wants/claudefs-unsent.service
%{_prefix}/lib/tmpfiles.d/claudefs.conf
%{_datadir}/bash-completion/completions/claudefs*
%{_datadir}/fish/vendor_completions.d/claudefs*
%{_datadir}/zsh/site-functions/_claudefs
%{_mandir}/man1/claudefs.1*

%files client
%{_libdir}/claudefs
%{_sbindir}/mount.*
%{_mandir}/man8/mount.*

%files csi
%doc dist/kubernetes docs/kubernetes.md
%{_datadir}/claudefs/csi

%files nfs
%{_sbindir}/claudefs-nfs
%{_prefix}/lib/systemd/system/claudefs-nfs.service
%{_prefix}/lib/sysusers.d/claudefs-nfs.conf
%{_mandir}/man8/claudefs-nfs.8*

%files server
%{_sbindir}/claudefsd
%{_prefix}/lib/systemd/system/claudefsd@.service
%{_prefix}/lib/sysusers.d/claudefs.conf
%{_mandir}/man8/claudefsd.8*

%files -n libclaudefs
%license LICENSE
%{_libdir}/libclaudefs.so.0*

%files -n libclaudefs-devel
%doc examples
%{_includedir}/claudefs.h
%{_libdir}/libclaudefs.so
%{_libdir}/pkgconfig/claudefs.pc
%{_mandir}/man3/*
