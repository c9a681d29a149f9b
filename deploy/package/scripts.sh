#!/bin/sh
# What the .deb and the .rpm do on installation and removal. Neither starts a stopped service or deletes the data.
set -e

config=/etc/portolan/node.toml
secrets=/etc/portolan/environment
template=/usr/share/portolan/node.toml
private=/var/lib/private/portolan
private_mounts=/etc/systemd/system/portolan.service.d/private-mounts.conf

# False in containers and chroots.
systemd_runs() { [ -d /run/systemd/system ] && ! systemd-detect-virt --quiet --chroot; }

# A unit that was installed by hand hides the package's unit, and runs another copy of the program.
unit_is_hidden() { grep -qs '^ExecStart=/usr/local/' /etc/systemd/system/portolan.service; }

# Debian's wrapper obeys policy-rc.d.
control() {
    if command -v deb-systemd-invoke >/dev/null; then
        deb-systemd-invoke "$1" portolan.service
    else
        systemctl "$1" portolan.service
    fi || echo "portolan: $1 failed; see journalctl -u portolan" >&2
}

# Before 0.6 the service had a dynamic user. The fixed one takes its number, so its files need no new owner.
create_user() {
    if grep -qs '^portolan:' /etc/passwd; then return; fi
    id=$(stat -c %u $private 2>/dev/null) && [ "$id" -ge 61184 ] && [ "$id" -le 65519 ] || id=-
    # The name is taken while the dynamic user runs.
    if systemd_runs && systemctl --quiet is-active portolan.service; then
        systemctl daemon-reload || true
        if systemctl stop portolan.service; then is_stopped=yes; fi
    fi
    if command -v systemd-sysusers >/dev/null; then
        systemd-sysusers --inline "u portolan $id Portolan /var/lib/portolan"
    elif command -v useradd >/dev/null; then
        useradd --system --user-group --home-dir /var/lib/portolan --shell /usr/sbin/nologin portolan
    else
        echo "portolan: create the system user portolan before you start the service" >&2
    fi
}

# At the next start systemd moves the directories out of /var/lib/private, which fails if a disk is mounted there.
keep_private_mounts() {
    [ -L /var/lib/portolan ] || return 0
    mounts=$(grep -hsv '^[[:space:]]*[#;]' /proc/mounts /etc/fstab /etc/systemd/system/*.mount |
        grep -oE "${private%/*}(/portolan[^[:space:]]*|/?([[:space:]]|$))" | xargs -n 1 | sort -u | xargs)
    [ -n "$mounts" ] || return 0
    mkdir -p "${private_mounts%/*}"
    printf '[Unit]\nRequiresMountsFor=%s\n[Service]\nDynamicUser=yes\nExecPaths=-%s\n' $private $private >$private_mounts
    echo "Portolan keeps using $mounts, by $private_mounts"
}

after_install() {
    # Copied once rather than shipped in /etc, so that an upgrade never asks which version to keep.
    [ -e $config ] || [ -L $config ] || install -D -m 644 $template $config
    [ -e $secrets ] || [ -L $secrets ] || (umask 077 && : >$secrets)
    if unit_is_hidden; then
        echo "Portolan is also installed by hand. To switch to this package and keep the data:"
        echo "  rm /etc/systemd/system/portolan.service /usr/local/bin/portolan"
        echo "  install the package again, and then: systemctl reenable portolan"
        return
    fi
    is_stopped=
    keep_private_mounts
    create_user
    systemd_runs || return 0
    systemctl daemon-reload || true
    if [ -n "$is_stopped" ]; then
        systemctl start portolan.service || echo "portolan: start failed; see journalctl -u portolan" >&2
    elif systemctl --quiet is-active portolan.service; then
        control try-restart
    else
        echo "The first site: portolan init NAME --address HOST. A further one: portolan join TOKEN"
        echo "A registry for this machine alone: systemctl enable --now portolan"
    fi
}

before_removal() {
    if unit_is_hidden; then return; fi
    if systemd_runs; then control stop; fi
    if command -v systemctl >/dev/null; then systemctl --quiet --no-reload disable portolan.service || true; fi
    if [ "$(cat $config 2>/dev/null)" = "$(cat $template)" ]; then rm -f $config; fi
    [ -s $secrets ] || rm -f $secrets
}

after_removal() {
    rmdir /etc/portolan 2>/dev/null || true
    if systemd_runs; then systemctl daemon-reload || true; fi
}

purge() {
    unit_is_hidden || rm -rf $config $secrets /var/lib/portolan-service $private-service
    after_removal
}
