complete -c dunlin-cli -f
complete -c dunlin-cli -n 'string match -q -- "-*" (commandline -ct)' \
    -a '(begin; dunlin-cli --help; dunlin-cli --cluster help; end | string match -arg -- "^ +(-[\w-]+)")'
complete -c dunlin-cli -n 'test (commandline -opc)[-1] = --cluster' -a 'create check info reshard add-node del-node call backup restore verify-backup follow switchover promote help'
