complete -c dunlin-cli -f
complete -c dunlin-cli -n 'string match -q -- "-*" (commandline -ct)' \
    -a '(dunlin-cli --help | string match -arg -- "^ +(-[\w-]+)")'
complete -c dunlin-cli -n 'test (commandline -opc)[-1] = --cluster' -a 'create check info reshard add-node del-node call backup restore verify-backup help'
