# needs: ffmpeg
exec ffmpeg -nostdin -v error -f lavfi -i testsrc2=s=640x360 -c:v libx264 -f h264 packed
