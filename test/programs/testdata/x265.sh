# needs: ffmpeg
exec ffmpeg -nostdin -v error -f lavfi -i testsrc2=s=640x360 -c:v libx265 -x265-params log-level=error -f hevc packed
