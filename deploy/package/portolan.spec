# The .rpm. deploy/build supplies the files, the macros and the functions of scripts.sh.
Name: portolan
Version: %{portolan_version}
Release: 1
Summary: %{portolan_summary}
License: Apache-2.0
AutoReqProv: no
Recommends: ca-certificates
Requires(post,preun,postun): coreutils, findutils, grep

# The program goes in as it is.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

# The licences are in a folder for documentation, and must not count as that: --excludedocs would drop them.
%global __docdir_path %{nil}
%global _docdir /usr/share/man

%description
%{portolan_summary}.

%install
cp -a "$PORTOLAN_FILES/." %{buildroot}

%post
@FUNCTIONS@
after_install

%preun
@FUNCTIONS@
if [ "$1" = 0 ]; then before_removal; fi

%postun
@FUNCTIONS@
if [ "$1" = 0 ]; then after_removal; fi

%files
%defattr(-,root,root,-)
/usr/bin/portolan
/usr/lib/systemd/system/portolan.service
/usr/share/portolan
%dir /usr/share/doc/portolan
/usr/share/doc/portolan/sbom.cdx.json
%license /usr/share/doc/portolan/LICENSE
%license /usr/share/doc/portolan/THIRD-PARTY-LICENSES
