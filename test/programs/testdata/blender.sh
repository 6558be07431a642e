# needs: blender
exec blender -b --factory-startup --python-expr '
import bpy
s = bpy.context.scene
s.render.engine, s.render.resolution_percentage, s.cycles.use_denoising = "CYCLES", 10, False
s.cycles.samples, s.cycles.use_adaptive_sampling = 64, False
while True: bpy.ops.render.render()'
