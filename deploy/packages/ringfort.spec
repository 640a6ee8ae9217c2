# Packs what deploy/release.sh has staged; builds nothing.
%global _build_id_links none
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global source_date_epoch_from_changelog 0

Name: ringfort
Version: %{given_version}
Release: 1
Summary: S3-compatible, replicated object store
License: Apache-2.0 AND LGPL-2.1-or-later
AutoReqProv: no
Requires(post): /usr/sbin/useradd

%description
Ringfort stores objects on several disks or machines. When it answers 200 to
a write, the data is on a majority of its replicas.

%install
mkdir -p %{buildroot}
cp -a %{staged}/. %{buildroot}/

%files
%defattr(-,root,root)
/usr/bin/ringfort
/usr/lib/systemd/system/*.service
%dir /etc/ringfort
%config(noreplace) /etc/ringfort/*.toml
%doc /usr/share/doc/ringfort

%post -f %{scripts}/after-install.sh

%preun -f %{scripts}/before-remove.sh

%postun -f %{scripts}/after-remove.sh
