#!/bin/bash
# Runs in the virtual machine. Each line from machine.py is a script in base64; the answer is its status and its output in base64.
export HOME=/root DEBIAN_FRONTEND=noninteractive
cd /root/dunlin || exit
exec 3<>/dev/ttyS1
stty raw -echo <&3
echo ready >&3
while read -r script <&3; do
    bash -euo pipefail -c "$(base64 -d <<<"$script")" </dev/null >/run/agent.out 2>&1 3>&-
    echo "$? $(base64 -w0 /run/agent.out)" >&3
done
