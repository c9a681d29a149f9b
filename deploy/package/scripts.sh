#!/bin/sh
# What the .deb and the .rpm do on installation and removal. Neither starts a stopped service or touches the data.
set -e

config=/etc/portolan/node.toml
secrets=/etc/portolan/environment
template=/usr/share/portolan/node.toml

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

after_install() {
    # Copied once rather than shipped in /etc, so that an upgrade never asks which version to keep.
    [ -e $config ] || [ -L $config ] || install -D -m 644 $template $config
    [ -e $secrets ] || [ -L $secrets ] || (umask 077 && : >$secrets)
    if unit_is_hidden; then
        echo "Portolan is also installed by hand. To switch to this package and keep the data:"
        echo "  rm /etc/systemd/system/portolan.service /usr/local/bin/portolan"
        echo "  systemctl reenable portolan && systemctl restart portolan"
    elif systemd_runs; then
        systemctl daemon-reload || true
        if systemctl --quiet is-active portolan.service; then
            control try-restart
        else
            echo "Start Portolan: systemctl enable --now portolan"
            echo "Its first start prints the password of admin: journalctl -u portolan"
        fi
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
    unit_is_hidden || rm -f $config $secrets
    after_removal
}
