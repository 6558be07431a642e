# needs: mksquashfs squashfuse
# as: root
mkdir app /tmp/mounted && cp /bin/dash app && mksquashfs app app.img -quiet -no-progress
squashfuse -o allow_other app.img /tmp/mounted
exec setpriv --reuid user1 --regid user1 --clear-groups /tmp/mounted/dash -c 'while :; do :; done'
